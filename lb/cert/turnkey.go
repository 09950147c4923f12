package cert

import (
	"crypto"
	"crypto/rsa"
	"io"

	"github.com/weir-lb/weir/lb/turns"
)

// inTurn returns a key that signs in turn, if its signatures take long. Without turns it stays as it is.
func inTurn(key crypto.Signer, t *turns.Turns) crypto.Signer {
	if slow, ok := key.(*rsa.PrivateKey); ok && t != nil {
		return turnKey{slow, t}
	}
	return key
}

// turnKey keeps signatures of RSA from holding up everything else: each takes a processor for about a millisecond, and many clients
// may shake hands at once.
type turnKey struct {
	*rsa.PrivateKey
	turns *turns.Turns
}

// Sign implements crypto.Signer.
func (k turnKey) Sign(rand io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	k.turns.Take()
	defer k.turns.End()
	return k.PrivateKey.Sign(rand, digest, opts)
}

// Decrypt implements crypto.Decrypter, for clients that exchange their secret by RSA.
func (k turnKey) Decrypt(rand io.Reader, sealed []byte, opts crypto.DecrypterOpts) ([]byte, error) {
	k.turns.Take()
	defer k.turns.End()
	return k.PrivateKey.Decrypt(rand, sealed, opts)
}
