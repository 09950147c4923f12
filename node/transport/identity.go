package transport

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/host"
)

// File names in the data directory.
const (
	identityFile = "node.json"
	lockFile     = "node.lock"
)

// NodeID identifies a node for the lifetime of its data directory: 32 hexadecimal digits. A host that loses the
// directory becomes a new node, whatever its name.
type NodeID = string

// Identity holds a node's ID and private key.
type Identity struct {
	ID         NodeID
	PrivateKey ed25519.PrivateKey
	// BootCount counts the node's starts. RunID is random, and distinguishes two starts with the same BootCount after
	// the data directory was copied or rolled back.
	BootCount uint64
	RunID     uint64
	// LegacyBoot is the BootCount of the last start by a release before 0.3.0, or 0 if there was none.
	LegacyBoot uint64

	// Replaced is why a standalone node's previous identity was unusable, or nil.
	Replaced error

	standalone  bool
	host        host.Host
	dataDirLock *host.File
	unsavedDir  string // the data directory if its identity file is outdated, otherwise ""
}

// identityJSON is the format of the node's identity file. Every start rewrites the file and drops unknown fields, so a
// new field that older binaries must not drop requires raising the file's "version".
type identityJSON struct {
	ID   NodeID `json:"id"`
	Seed []byte `json:"key"` // seed of the node's Ed25519 private key
	Boot uint64 `json:"boot"`
	// LegacyBoot is always written. Releases before 0.3.0 drop it, which shows that one of them has started last.
	LegacyBoot *uint64 `json:"legacy_boot"`
}

// NewIdentity returns a new random identity without a data directory.
func NewIdentity() *Identity {
	id := make([]byte, 16)
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(id) // rand.Read never returns an error
	_, _ = rand.Read(seed)
	return &Identity{ID: hex.EncodeToString(id), PrivateKey: ed25519.NewKeyFromSeed(seed), BootCount: 1, RunID: newRunID()}
}

func newRunID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// FileOwner is the user and group ID to give a file. An ID of -1 keeps the process's own.
type FileOwner struct{ UID, GID int }

// ReadIdentity returns the identity in a data directory, without locking or changing it.
func ReadIdentity(dir string) (*Identity, error) {
	return readIdentity(host.Host{}, filepath.Join(dir, identityFile))
}

// RemoveIdentity locks a data directory, calls removeData, and deletes the identity if that succeeds.
func RemoveIdentity(dir string, removeData func() error) error {
	var h host.Host
	lock, err := lockDir(h, dir, FileOwner{-1, -1})
	if err != nil {
		return err
	}
	err = removeData()
	if err == nil {
		err = errors.Join(h.Remove(filepath.Join(dir, identityFile)), h.Remove(filepath.Join(dir, lockFile)))
	}
	return errors.Join(err, lock.Close())
}

// OpenIdentity reads the identity in a data directory, or creates one if there is none. It increments the boot counter
// on disk before it returns, unless the disk cannot be written: see PersistBootCount. The directory is locked until Close,
// so that two processes cannot run as one node. An unreadable file is an error and never yields a new identity.
//
// No other node knows the identity of a standalone node, so a corrupt one is replaced, and a new one need not be on disk before the
// node starts.
//
// The files belong to owner, so that user can still use the directory if startup fails later.
func OpenIdentity(h host.Host, dir string, owner FileOwner, standalone bool) (*Identity, error) {
	lock, err := lockDir(h, dir, owner)
	if err != nil {
		return nil, err
	}
	i, err := readIdentity(h, filepath.Join(dir, identityFile))
	isNew := err != nil
	switch {
	case err == nil:
		i.BootCount++
	case errors.Is(err, fs.ErrNotExist):
		i = NewIdentity()
	case !errors.Is(err, errCorruptIdentity):
		return nil, errors.Join(err, lock.Close())
	case standalone:
		i = NewIdentity()
		i.Replaced = err
	default:
		const advice = `to rejoin as a new node, move the data directory away, run "weir cluster remove" on another node, and start this one again`
		return nil, errors.Join(fmt.Errorf("%w; %s", err, advice), lock.Close())
	}
	i.host = h
	err = i.write(dir, owner)
	if durable.IsDiskError(err) && (standalone || !isNew) {
		i.unsavedDir = dir
	} else if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	i.standalone = standalone
	i.dataDirLock = lock
	return i, nil
}

// Reopen locks the data directory again after Close. It increments BootCount, because another process may have run as
// this node in between.
func (i *Identity) Reopen(dir string) error {
	next, err := OpenIdentity(i.host, dir, FileOwner{-1, -1}, i.standalone)
	if err != nil {
		return err
	}
	if next.ID != i.ID && !i.standalone {
		return errors.Join(fmt.Errorf("data directory %q now belongs to a different node ID", dir), next.Close())
	}
	i.BootCount = next.BootCount
	i.RunID = next.RunID
	i.dataDirLock = next.dataDirLock
	i.unsavedDir = next.unsavedDir
	return nil
}

// PersistBootCount ensures that BootCount, the number of times the node has started, is on disk. Until it succeeds, the
// node may serve clients but must not take part in Raft, because its next start would reuse the same count. It is not
// safe for concurrent use.
func (i *Identity) PersistBootCount() error {
	if i.unsavedDir == "" {
		return nil
	}
	if err := i.write(i.unsavedDir, FileOwner{-1, -1}); err != nil {
		return fmt.Errorf("save the node's restart counter: %w", err)
	}
	i.unsavedDir = ""
	return nil
}

// Close unlocks the data directory.
func (i *Identity) Close() error {
	lock := i.dataDirLock
	i.dataDirLock = nil
	if lock == nil {
		return nil
	}
	return lock.Close()
}

// PublicKey returns the key by which other nodes authenticate this node.
func (i *Identity) PublicKey() ed25519.PublicKey { return i.PrivateKey.Public().(ed25519.PublicKey) }

// openLockFile opens the file that locks a data directory. flock needs no write access, so a disk that cannot be written
// does not keep the node from starting.
func openLockFile(h host.Host, dir string, owner FileOwner) (*host.File, error) {
	name := filepath.Join(dir, lockFile)
	f, err := h.OpenFile(name, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err == nil {
		if err := f.Chown(owner.UID, owner.GID); err != nil && !durable.IsDiskError(err) {
			return nil, errors.Join(fmt.Errorf("fchown() %q failed (%w)", name, errno.Of(err)), f.Close())
		}
		return f, nil
	}
	if durable.IsDiskError(err) {
		f, err = h.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
		if errors.Is(err, fs.ErrNotExist) {
			f, err = h.Open(dir)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open() %q failed (%w)", name, errno.Of(err))
	}
	return f, nil
}

func lockDir(h host.Host, dir string, owner FileOwner) (*host.File, error) {
	f, err := openLockFile(h, dir, owner)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		err = fmt.Errorf("data directory %q is in use by another process (%w)", dir, errno.Of(err))
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func readIdentity(h host.Host, name string) (*Identity, error) {
	text, err := h.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("open() %q failed (%w)", name, errno.Of(err))
	}
	var j identityJSON
	switch err := durable.DecodeVersionedJSON(text, 1, &j); {
	case errors.Is(err, durable.ErrNewerFormat):
		return nil, fmt.Errorf("read %q: %w; run the newer version of weir", name, err)
	case err != nil:
		return nil, corruptIdentityError(name, err)
	}
	if !isNodeID(j.ID) || len(j.Seed) != ed25519.SeedSize || j.Boot == 0 {
		return nil, corruptIdentityError(name, errors.New("node ID, key or boot counter is missing or invalid"))
	}
	return &Identity{
		ID:         j.ID,
		PrivateKey: ed25519.NewKeyFromSeed(j.Seed),
		BootCount:  j.Boot,
		RunID:      newRunID(),
		LegacyBoot: *cmp.Or(j.LegacyBoot, &j.Boot),
	}, nil
}

var errCorruptIdentity = errors.New("corrupt")

func corruptIdentityError(name string, cause error) error {
	return fmt.Errorf("node identity file %q is %w: %w", name, errCorruptIdentity, cause)
}

// isNodeID reports whether s is 32 lower-case hexadecimal digits.
func isNodeID(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == 16 && hex.EncodeToString(b) == s
}

// write durably replaces the identity file.
func (i *Identity) write(dir string, owner FileOwner) error {
	text, err := json.Marshal(identityJSON{ID: i.ID, Seed: i.PrivateKey.Seed(), Boot: i.BootCount, LegacyBoot: &i.LegacyBoot})
	if err != nil {
		return err
	}
	name := filepath.Join(dir, identityFile)
	if err := durable.WriteFileWithOwner(i.host, name, append(text, '\n'), 0o600, durable.Owner(owner)); err != nil {
		return fmt.Errorf("write %q: %w", name, errno.Of(err))
	}
	return nil
}
