package tlsconfig

import (
	"crypto"
	"crypto/rsa"
	"crypto/tls"
	"errors"
	"io"
	"time"

	"github.com/weir-lb/weir/lb/yield"
)

// throttleIfRSA wraps an RSA key so that each operation first acquires a CPU slot from t. If the key is not RSA or t is
// nil, it returns the key unchanged.
func throttleIfRSA(key crypto.Signer, t *yield.CPUSlots) crypto.Signer {
	if rsaKey, ok := key.(*rsa.PrivateKey); ok && t != nil {
		return throttledRSAKey{PrivateKey: rsaKey, limiter: t}
	}
	return key
}

// throttledRSAKey keeps RSA operations from starving other work: each uses a CPU for about a millisecond, and many
// handshakes may run at once.
type throttledRSAKey struct {
	*rsa.PrivateKey
	limiter *yield.CPUSlots
	client  closableByPeer // nil unless the key serves one handshake; see droppingClosedClients
}

// closableByPeer is a connection that knows whether its peer has closed it.
type closableByPeer interface{ PeerClosed() bool }

// clientCheckInterval is how often a handshake that waits for a slot checks whether its client has given up.
const clientCheckInterval = time.Second

var errClientClosed = errors.New("peer closed connection")

// certificateSource is the type of tls.Config.GetCertificate.
type certificateSource = func(*tls.ClientHelloInfo) (*tls.Certificate, error)

// droppingClosedClients makes the RSA keys of get stop waiting for a slot when the client has closed its connection. Otherwise clients
// that give up and try again would lengthen the queue until the process has no descriptors left.
func droppingClosedClients(get certificateSource) certificateSource {
	return func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		c, err := get(hello)
		if c == nil {
			return nil, err
		}
		key, isThrottled := c.PrivateKey.(throttledRSAKey)
		key.client, _ = hello.Conn.(closableByPeer)
		if !isThrottled || key.client == nil {
			return c, err
		}
		own := *c
		own.PrivateKey = key
		return &own, err
	}
}

// acquireSlot waits for a slot, or until the client is gone.
func (k throttledRSAKey) acquireSlot() error {
	for !k.limiter.AcquireWithin(clientCheckInterval) {
		if k.client != nil && k.client.PeerClosed() {
			return errClientClosed
		}
	}
	return nil
}

func (k throttledRSAKey) Sign(rand io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if err := k.acquireSlot(); err != nil {
		return nil, err
	}
	defer k.limiter.Release()
	return k.PrivateKey.Sign(rand, digest, opts)
}

// Decrypt implements crypto.Decrypter, for RSA key exchange.
func (k throttledRSAKey) Decrypt(rand io.Reader, ciphertext []byte, opts crypto.DecrypterOpts) ([]byte, error) {
	if err := k.acquireSlot(); err != nil {
		return nil, err
	}
	defer k.limiter.Release()
	return k.PrivateKey.Decrypt(rand, ciphertext, opts)
}
