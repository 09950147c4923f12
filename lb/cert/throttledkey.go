package cert

import (
	"crypto"
	"crypto/rsa"
	"io"

	"github.com/weir-lb/weir/lb/yield"
)

// throttleIfRSA wraps an RSA key so that each operation takes a slot from t. It returns other keys, or any key if t is
// nil, unchanged.
func throttleIfRSA(key crypto.Signer, t *yield.Slots) crypto.Signer {
	if rsaKey, ok := key.(*rsa.PrivateKey); ok && t != nil {
		return throttledKey{rsaKey, t}
	}
	return key
}

// throttledKey keeps RSA operations from starving other work: each uses a CPU for about a millisecond, and many
// handshakes may run at once.
type throttledKey struct {
	*rsa.PrivateKey
	slots *yield.Slots
}

// Sign implements crypto.Signer.
func (k throttledKey) Sign(rand io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	k.slots.Acquire()
	defer k.slots.Release()
	return k.PrivateKey.Sign(rand, digest, opts)
}

// Decrypt implements crypto.Decrypter, for RSA key exchange.
func (k throttledKey) Decrypt(rand io.Reader, ciphertext []byte, opts crypto.DecrypterOpts) ([]byte, error) {
	k.slots.Acquire()
	defer k.slots.Release()
	return k.PrivateKey.Decrypt(rand, ciphertext, opts)
}
