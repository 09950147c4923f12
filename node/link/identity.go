package link

import (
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
	ID  NodeID
	Key ed25519.PrivateKey
	// Boot counts the node's starts. Run is random, and distinguishes two starts with the same Boot after the data
	// directory was copied or rolled back.
	Boot uint64
	Run  uint64

	lock        *os.File
	pendingSave func(*Identity, Owner) error // writes the identity file; nil if no write is pending
}

// identityJSON is the format of the identity file. Every start rewrites the file and drops unknown fields, so a field
// that must survive needs a higher "version".
type identityJSON struct {
	ID   NodeID `json:"id"`
	Seed []byte `json:"key"` // Ed25519 seed
	Boot uint64 `json:"boot"`
}

// NewIdentity returns a new random identity without a data directory.
func NewIdentity() *Identity {
	id, seed := make([]byte, 16), make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(id) // crashes the process rather than return an error
	_, _ = rand.Read(seed)
	return &Identity{ID: hex.EncodeToString(id), Key: ed25519.NewKeyFromSeed(seed), Boot: 1, Run: newRun()}
}

func newRun() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// Owner is the user and group ID to give a file. -1 keeps that of the process.
type Owner struct{ UID, GID int }

// OpenIdentity reads the identity in a data directory, or creates one if there is none. It increments the boot counter
// on disk before it returns, unless the disk is full or failing: see PersistBoot. The directory is locked until Close,
// so that two processes cannot run as one node. An unreadable file is an error and never yields a new identity.
//
// The files belong to owner, so that user can still use the directory if startup fails later.
func OpenIdentity(dir string, owner Owner) (*Identity, error) {
	return openIdentity(dir, owner, func(i *Identity, owner Owner) error { return i.write(dir, owner) })
}

func openIdentity(dir string, owner Owner, save func(*Identity, Owner) error) (*Identity, error) {
	lock, err := lockDir(filepath.Join(dir, lockFile), owner)
	if err != nil {
		return nil, err
	}
	i, err := readIdentity(filepath.Join(dir, identityFile))
	known := err == nil
	if errors.Is(err, fs.ErrNotExist) {
		i, err = NewIdentity(), nil
		i.Boot = 0
	}
	if err == nil {
		i.Boot++
		err = save(i, owner)
	}
	if known && isDiskError(err) {
		i.pendingSave, err = save, nil
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	i.lock = lock
	return i, nil
}

// Reopen locks the directory again after Close. This counts as a start, because another process may have run as the
// node in between.
func (i *Identity) Reopen(dir string) error {
	next, err := OpenIdentity(dir, Owner{-1, -1})
	if err != nil {
		return err
	}
	if next.ID != i.ID {
		return errors.Join(fmt.Errorf("the data folder %q is that of another node now", dir), next.Close())
	}
	i.Boot, i.Run, i.lock, i.pendingSave = next.Boot, next.Run, next.lock, next.pendingSave
	return nil
}

// isDiskError reports whether err means that the disk is full or failing.
func isDiskError(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EIO)
}

// PersistBoot ensures that the boot counter is on disk. Until it succeeds, the node may serve clients but must not take
// part in consensus, because its next start would reuse this boot number. It is not safe for concurrent use.
func (i *Identity) PersistBoot() error {
	if i.pendingSave == nil {
		return nil
	}
	if err := i.pendingSave(i, Owner{-1, -1}); err != nil {
		return fmt.Errorf("its start cannot be counted: %w", err)
	}
	i.pendingSave = nil
	return nil
}

// Close unlocks the data directory.
func (i *Identity) Close() error {
	lock := i.lock
	if i.lock = nil; lock == nil {
		return nil
	}
	return lock.Close()
}

// PublicKey returns the key by which other nodes authenticate this node.
func (i *Identity) PublicKey() ed25519.PublicKey { return i.Key.Public().(ed25519.PublicKey) }

func lockDir(name string, owner Owner) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open() %q failed (%w)", name, errno.Of(err))
	}
	if err := f.Chown(owner.UID, owner.GID); err != nil {
		return nil, errors.Join(fmt.Errorf("fchown() %q failed (%w)", name, errno.Of(err)), f.Close())
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		err = fmt.Errorf("the data folder %q is in use by another process (%w)", filepath.Dir(name), errno.Of(err))
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func readIdentity(name string) (*Identity, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("open() %q failed (%w)", name, errno.Of(err))
	}
	var j identityJSON
	switch err := durable.ReadJSON(text, 1, &j); {
	case errors.Is(err, durable.ErrNewer):
		return nil, fmt.Errorf("%q: %w; start that one", name, err)
	case err != nil:
		return nil, corruptIdentityError(name, err)
	}
	if !isNodeID(j.ID) || len(j.Seed) != ed25519.SeedSize || j.Boot == 0 {
		return nil, corruptIdentityError(name, errors.New("it names no node"))
	}
	return &Identity{ID: j.ID, Key: ed25519.NewKeyFromSeed(j.Seed), Boot: j.Boot, Run: newRun()}, nil
}

// corruptIdentityError returns the error for a corrupt identity file, with recovery instructions.
func corruptIdentityError(name string, cause error) error {
	return fmt.Errorf("%q, which says who this node is, is damaged: %w; move the folder away, remove the node from its cluster by \"weir cluster remove\" on another, and start it: it joins as a new one", name, cause)
}

// isNodeID reports whether s is 32 lower-case hexadecimal digits.
func isNodeID(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == 16 && hex.EncodeToString(b) == s
}

// write durably replaces the identity file.
func (i *Identity) write(dir string, owner Owner) error {
	text, err := json.Marshal(identityJSON{ID: i.ID, Seed: i.Key.Seed(), Boot: i.Boot})
	if err != nil {
		return err
	}
	name := filepath.Join(dir, identityFile)
	if err := durable.WriteFileAs(name, append(text, '\n'), 0o600, owner.UID, owner.GID); err != nil {
		return fmt.Errorf("writing %q: %w", name, errno.Of(err))
	}
	return nil
}
