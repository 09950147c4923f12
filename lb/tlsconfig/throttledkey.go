package tlsconfig

import (
	"crypto"
	"crypto/rsa"
	"io"

	"github.com/weir-lb/weir/lb/yield"
)

// throttleIfRSA wraps an RSA key so that each operation first acquires a CPU slot from t. If the key is not RSA or t is
// nil, it returns the key unchanged.
func throttleIfRSA(key crypto.Signer, t *yield.CPUSlots) crypto.Signer {
	if rsaKey, ok := key.(*rsa.PrivateKey); ok && t != nil {
		return throttledRSAKey{rsaKey, t}
	}
	return key
}

// throttledRSAKey keeps RSA operations from starving other work: each uses a CPU for about a millisecond, and many
// handshakes may run at once.
type throttledRSAKey struct {
	*rsa.PrivateKey
	limiter *yield.CPUSlots
}

func (k throttledRSAKey) Sign(rand io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	k.limiter.Acquire()
	defer k.limiter.Release()
	return k.PrivateKey.Sign(rand, digest, opts)
}

// Decrypt implements crypto.Decrypter, for RSA key exchange.
func (k throttledRSAKey) Decrypt(rand io.Reader, ciphertext []byte, opts crypto.DecrypterOpts) ([]byte, error) {
	k.limiter.Acquire()
	defer k.limiter.Release()
	return k.PrivateKey.Decrypt(rand, ciphertext, opts)
}
