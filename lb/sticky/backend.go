package sticky

import (
	"crypto/sha256"
	"encoding/binary"
)

// Backend identifies the process behind a server in any upstream, however that has found it. The zero value means none.
type Backend struct {
	Address  uint64 // a hash of addressBits bits
	Name     uint32 // a hash of the name that its clients follow to a new address; 0 if there is none
	IsBackup bool
}

const addressBits = 40

// NewBackend returns the backend at an address. name may be empty.
func NewBackend(address, name string, isBackup bool) Backend {
	b := Backend{Address: max(hash64("address", address)>>(64-addressBits), 1), IsBackup: isBackup}
	if name != "" {
		b.Name = max(uint32(hash64("name", name)), 1)
	}
	return b
}

func hash64(kind, text string) uint64 {
	sum := sha256.Sum256([]byte("weir sticky " + kind + "\x00" + text))
	return binary.BigEndian.Uint64(sum[:])
}

// Backends are the backends of an upstream's servers.
type Backends interface {
	// Of returns the backend of one of the upstream's servers.
	Of(ServerID) (b Backend, ok bool)
	// Find returns the server at the address of b, or else the one with its name, or 0. isOfOtherUpstream says that the client got b there.
	Find(b Backend, isOfOtherUpstream bool) ServerID
	// FindFormer returns the server that has the backend of one that any upstream has recently had, or 0.
	FindFormer(ServerID) ServerID
	// FindFormerByPlainID is like FindFormer, for a plaintext sticky ID.
	FindFormerByPlainID([]byte) ServerID
	// FindByIngressNginxKey returns the server that has a key in the cookies of ingress-nginx, or 0.
	FindByIngressNginxKey([]byte) ServerID
}

// noBackends stands in for a nil Config.Backends.
type noBackends struct{}

func (noBackends) Of(ServerID) (Backend, bool)           { return Backend{}, false }
func (noBackends) Find(Backend, bool) ServerID           { return 0 }
func (noBackends) FindFormer(ServerID) ServerID          { return 0 }
func (noBackends) FindFormerByPlainID([]byte) ServerID   { return 0 }
func (noBackends) FindByIngressNginxKey([]byte) ServerID { return 0 }
