package tlsconfig

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// ticketKeyRotationPeriod is how often generated ticket keys rotate, and maxTicketKeys is how many are kept for decryption. A
	// ticket is thus valid for at least a day, if the session timeout allows.
	ticketKeyRotationPeriod = 12 * time.Hour
	maxTicketKeys           = 3

	// sessionCreatedAtPrefix marks the entry of tls.SessionState.Extra that holds the TLS session's creation time.
	sessionCreatedAtPrefix = "weir session made at "
)

// TicketKeys encrypts and decrypts TLS session tickets. Sharing one value across virtual servers and reloads lets
// clients resume their sessions everywhere. It is safe for concurrent use.
type TicketKeys struct {
	keyHolderConfig tls.Config // passes the keys to crypto/tls for encrypting and decrypting tickets; never used for a connection

	mu        sync.Mutex
	keys      [][32]byte   // the first key encrypts new tickets; all keys decrypt
	rotatedAt atomic.Int64 // time of the last key rotation, in Unix seconds; 0 if the keys were supplied externally
}

// NewTicketKeys returns random keys that rotate automatically while in use.
func NewTicketKeys() *TicketKeys {
	t := &TicketKeys{}
	t.rotate(time.Now())
	return t
}

// LoadTicketKeys reads ssl_session_ticket_key files of 48 or 80 random bytes. The first key encrypts new tickets, and
// all keys decrypt. Each 32-byte key is derived from the whole file, so tickets are not compatible with nginx's.
func (f *FileLoader) LoadTicketKeys(files []string) (*TicketKeys, error) {
	var keys [][32]byte
	for _, file := range files {
		secret, err := f.Read(file)
		if err != nil {
			return nil, openError(file, err)
		}
		if len(secret) != 48 && len(secret) != 80 {
			return nil, fmt.Errorf("%q must be 48 or 80 bytes", file)
		}
		key, err := hkdf.Key(sha256.New, secret, nil, "weir tls session ticket", 32)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", file, err)
		}
		keys = append(keys, [32]byte(key))
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("no session ticket key files")
	}
	t := &TicketKeys{}
	t.Set(keys)
	return t, nil
}

// Set replaces the keys and stops automatic rotation. The first key encrypts, and all keys decrypt. An empty list
// resumes rotation; the previous keys still decrypt until they are rotated out.
func (t *TicketKeys) Set(keys [][32]byte) {
	if len(keys) == 0 {
		if t.rotatedAt.CompareAndSwap(0, 1) { // rotatedAt is 0 for externally supplied keys; Unix time 1 makes a rotation overdue
			t.rotate(time.Now())
		}
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.Equal(t.keys, keys) && t.rotatedAt.Load() == 0 {
		return
	}
	t.keys = slices.Clone(keys)
	t.rotatedAt.Store(0)
	t.keyHolderConfig.SetSessionTicketKeys(t.keys)
}

// SavedTicketKeys holds generated session ticket keys for the new process of a binary upgrade.
type SavedTicketKeys struct {
	Keys    [][]byte // the first key encrypts new tickets; empty if the keys were supplied externally
	Changed int64    // time of the last rotation, in Unix seconds
}

// Save exports the generated keys.
func (t *TicketKeys) Save() (saved SavedTicketKeys) {
	t.mu.Lock()
	defer t.mu.Unlock()
	saved.Changed = t.rotatedAt.Load()
	if saved.Changed != 0 {
		for _, key := range t.keys {
			saved.Keys = append(saved.Keys, key[:])
		}
	}
	return saved
}

// Load replaces generated keys with those that the old process of a binary upgrade saved.
func (t *TicketKeys) Load(saved SavedTicketKeys) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rotatedAt.Load() == 0 || len(saved.Keys) == 0 {
		return
	}
	t.keys = nil
	for _, key := range saved.Keys {
		var k [32]byte
		copy(k[:], key)
		t.keys = append(t.keys, k)
	}
	t.keyHolderConfig.SetSessionTicketKeys(t.keys)
	t.rotatedAt.Store(saved.Changed)
}

// rotate prepends a new random key if a rotation is due.
func (t *TicketKeys) rotate(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.rotatedAt.Load()
	if len(t.keys) > 0 && (last == 0 || now.Unix()-last < int64(ticketKeyRotationPeriod/time.Second)) {
		return // the keys were supplied externally, or another goroutine has already rotated them
	}
	var key [32]byte
	rand.Read(key[:]) // crypto/rand.Read never fails
	t.keys = append([][32]byte{key}, t.keys[:min(len(t.keys), maxTicketKeys-1)]...)
	t.keyHolderConfig.SetSessionTicketKeys(t.keys)
	t.rotatedAt.Store(now.Unix())
}

// installInConfig makes config use these keys, with sessions that expire after timeout.
func (t *TicketKeys) installInConfig(config *tls.Config, timeout time.Duration) {
	config.WrapSession = func(state tls.ConnectionState, session *tls.SessionState) ([]byte, error) {
		now := time.Now()
		if last := t.rotatedAt.Load(); last != 0 && now.Unix()-last >= int64(ticketKeyRotationPeriod/time.Second) {
			t.rotate(now)
		}
		session.Extra = append(session.Extra, binary.BigEndian.AppendUint64([]byte(sessionCreatedAtPrefix), uint64(now.Unix())))
		return t.keyHolderConfig.EncryptTicket(state, session)
	}
	config.UnwrapSession = func(ticket []byte, state tls.ConnectionState) (*tls.SessionState, error) {
		session, err := t.keyHolderConfig.DecryptTicket(ticket, state)
		if session == nil || err != nil {
			return nil, err
		}
		created, ok := sessionCreatedAt(session)
		if age := time.Since(created); !ok || age < -time.Minute || age > timeout {
			return nil, nil // fall back to a full handshake
		}
		return session, nil
	}
}

// sessionCreatedAt returns a session's creation time, which crypto/tls records but does not expose.
func sessionCreatedAt(session *tls.SessionState) (time.Time, bool) {
	for _, field := range session.Extra {
		if len(field) == len(sessionCreatedAtPrefix)+8 && string(field[:len(sessionCreatedAtPrefix)]) == sessionCreatedAtPrefix {
			return time.Unix(int64(binary.BigEndian.Uint64(field[len(sessionCreatedAtPrefix):])), 0), true
		}
	}
	return time.Time{}, false
}
