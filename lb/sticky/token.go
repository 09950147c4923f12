package sticky

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/weir-lb/weir/config"
)

// An encrypted sticky ID (token) is the base64url encoding of
//
//	version 1 | key id 2 | nonce 24 | XChaCha20-Poly1305( server 8 | key id 2 | issued 4 )
//
// The upstream and cookie names are the additional data, so the ciphertext is valid only for those. nonce.go describes the nonce.
const (
	tokenVersion     = 1
	tokenHeaderSize  = 3
	plaintextSize    = 14
	ciphertextOffset = tokenHeaderSize + chacha20poly1305.NonceSizeX
	tokenSize        = ciphertextOffset + plaintextSize + chacha20poly1305.Overhead
	encodedTokenSize = tokenSize / 3 * 4 // tokenSize is a multiple of 3, so base64 needs no padding
)

// Lifetime of encrypted IDs.
const (
	// maxStickyIDLifetime caps the age of an ID regardless of the cookie's expiry.
	maxStickyIDLifetime = 30 * 24 * time.Hour
	// stickyIDReissueAge is the age at which an encrypted sticky ID is replaced by one with a new timestamp. It is reduced in
	// proportion for lifetimes below maxStickyIDLifetime, so a cookie with a one-hour lifetime expires at most a minute
	// early.
	stickyIDReissueAge = 12 * time.Hour
	// maxClockSkew is how far in the future an ID's timestamp may be before the ID is reissued.
	maxClockSkew = 5 * time.Minute
	// maxIssuerClockLead is how far in the future the timestamp of another upstream's ID may be before the ID is rejected.
	maxIssuerClockLead = 24 * time.Hour
)

// RejectReason says why a presented sticky ID was ignored.
type RejectReason uint8

// Reject reasons. In each case the request is treated as having no ID.
const (
	RejectMalformed  RejectReason = iota // truncated, or not an encrypted ID
	RejectUnknownKey                     // encrypted with a key that is not in the ring
	RejectForged                         // modified, or issued for another cookie, or by another upstream for a backend that this one lacks
	RejectExpired                        // the ID is older than its lifetime
	NumRejectReasons                     // the number of reasons
)

// String returns the name of r in status output.
func (r RejectReason) String() string {
	names := [...]string{"malformed", "foreign", "forged", "expired"}
	if int(r) < len(names) {
		return names[r]
	}
	return fmt.Sprintf("reason %d", r)
}

// decryptedStickyID is the content of an encrypted ID.
type decryptedStickyID struct {
	server   ServerID
	backend  Backend // zero if an older release has issued the ID
	issuedAt int64   // when the sticky ID was issued, in Unix seconds
	keyState KeyState

	isOfOtherUpstream     bool
	isOfUnrelatedUpstream bool // and that is not one of Config.OtherUpstreams
	hasFormerID           bool // it was issued for another ID than server
}

// decrypt decodes and authenticates an encrypted ID, using buf as scratch space.
func (k *KeyRing) decrypt(buf *[tokenSize]byte, aad, text []byte) (o decryptedStickyID, reason RejectReason, ok bool) {
	if len(text) != encodedTokenSize {
		return o, RejectMalformed, false
	}
	if n, err := base64.RawURLEncoding.Decode(buf[:], text); err != nil || n != tokenSize || buf[0] != tokenVersion {
		return o, RejectMalformed, false
	}
	key := k.find(tokenKeyID(buf))
	if key == nil {
		return o, RejectUnknownKey, false
	}
	plain, err := key.aead.Open(buf[ciphertextOffset:ciphertextOffset], buf[tokenHeaderSize:ciphertextOffset], buf[ciphertextOffset:], aad)
	if err != nil || binary.BigEndian.Uint16(plain[8:]) != key.id {
		return o, RejectForged, false
	}
	return decryptedStickyID{
		server: ServerID(binary.BigEndian.Uint64(plain)), issuedAt: int64(binary.BigEndian.Uint32(plain[10:])), keyState: key.state,
	}, 0, true
}

func tokenKeyID(buf *[tokenSize]byte) uint16 { return binary.BigEndian.Uint16(buf[1:]) }

// binding is what a token says about its client.
type binding struct {
	server  ServerID
	backend Backend
}

// encrypt appends the token for b to dst, using buf as scratch space.
func (k *KeyRing) encrypt(dst []byte, buf *[tokenSize]byte, s *scope, b binding, now int64) []byte {
	key := &k.keys[k.activeIndex]
	buf[0] = tokenVersion
	binary.BigEndian.PutUint16(buf[1:], key.id)
	key.writeNonce(buf[tokenHeaderSize:ciphertextOffset], s, b.backend, now)
	plain := buf[ciphertextOffset : ciphertextOffset+plaintextSize]
	binary.BigEndian.PutUint64(plain, uint64(b.server))
	binary.BigEndian.PutUint16(plain[8:], key.id)
	binary.BigEndian.PutUint32(plain[10:], uint32(now))
	key.aead.Seal(plain[:0], buf[tokenHeaderSize:ciphertextOffset], plain, s.aad)
	return base64.RawURLEncoding.AppendEncode(dst, buf[:])
}

// aeadAdditionalData returns the AEAD additional data for an upstream and cookie name.
func aeadAdditionalData(upstream config.UpstreamKey, cookie string) []byte {
	return []byte("weir sticky\x00" + string(upstream) + "\x00" + cookie)
}
