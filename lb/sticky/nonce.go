package sticky

import (
	"crypto/aes"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"

	"golang.org/x/crypto/xts"

	"github.com/weir-lb/weir/config"
)

// The ciphertext of a token opens only in its own upstream, and its format is fixed, because browsers keep cookies across upgrades. The
// nonce therefore carries the backend, for all other upstreams:
//
//	tweak 8 | AES-XTS( address 5 | is backup 1 bit | upstream 23 bits | name 4 | issued 4 )
//
// The tweak is random, so tokens of one backend cannot be linked. Two tokens share a nonce only if they also have the same backend,
// upstream and second.
//
// XTS has no tag. A modified block decrypts to random bits, which are valid only if they hit a recent time and a hash of a backend. That
// is less likely than 1 in 2^40 per server, and selects a server that the sender cannot choose.
const (
	tweakSize       = 8
	upstreamTagBits = 23
	backupBit       = 1 << upstreamTagBits
)

// scope says where a token is issued or presented.
type scope struct {
	aad         []byte // the additional data of the ciphertext
	upstreamTag uint32 // tells a modified token of this upstream from an intact one of another
	cookieMask  uint64 // makes the backend of a cookie with another name match nothing
}

func newScope(upstream config.UpstreamKey, cookie string) scope {
	return scope{
		aad:         aeadAdditionalData(upstream, cookie),
		upstreamTag: upstreamTagOf(upstream),
		cookieMask:  hash64("cookie", cookie),
	}
}

func upstreamTagOf(upstream config.UpstreamKey) uint32 {
	return uint32(hash64("upstream", string(upstream)) % backupBit)
}

// nonceContent is what a nonce carries. That of a token of an older release is random.
type nonceContent struct {
	backend     Backend
	upstreamTag uint32
	issuedAt    int64
}

func newNonceCipher(secret *[KeySize]byte) (*xts.Cipher, error) {
	key, err := hkdf.Key(sha256.New, secret[:], nil, "weir sticky nonce", 2*aes.BlockSize)
	if err != nil {
		return nil, err
	}
	return xts.NewCipher(aes.NewCipher, key)
}

// writeNonce fills nonce.
func (k *ringKey) writeNonce(nonce []byte, s *scope, b Backend, now int64) {
	tweak, block := nonce[:tweakSize], nonce[tweakSize:]
	_, _ = rand.Read(tweak) // rand.Read crashes the process rather than return an error.
	head := b.Address<<(64-addressBits) | uint64(s.upstreamTag)
	if b.IsBackup {
		head |= backupBit
	}
	binary.BigEndian.PutUint64(block, head^s.cookieMask)
	binary.BigEndian.PutUint32(block[8:], b.Name^uint32(s.cookieMask))
	binary.BigEndian.PutUint32(block[12:], uint32(now))
	k.nonceCipher.Encrypt(block, block, binary.BigEndian.Uint64(tweak))
}

// readNonce decrypts nonce in place.
func (k *ringKey) readNonce(nonce []byte, s *scope) nonceContent {
	tweak, block := nonce[:tweakSize], nonce[tweakSize:]
	k.nonceCipher.Decrypt(block, block, binary.BigEndian.Uint64(tweak))
	head := binary.BigEndian.Uint64(block) ^ s.cookieMask
	return nonceContent{
		backend: Backend{
			Address:  head >> (64 - addressBits),
			Name:     binary.BigEndian.Uint32(block[8:]) ^ uint32(s.cookieMask),
			IsBackup: head&backupBit != 0,
		},
		upstreamTag: uint32(head % backupBit),
		issuedAt:    int64(binary.BigEndian.Uint32(block[12:])),
	}
}
