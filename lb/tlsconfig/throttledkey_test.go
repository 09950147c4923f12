package tlsconfig

import (
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/yield"
)

// At most GOMAXPROCS RSA signatures run at once; the next waits for a free slot.
func TestRSASigningIsThrottled(t *testing.T) {
	t.Parallel()
	all, err := yield.New(host.Host{})
	if err != nil {
		t.Fatal(err)
	}
	c, err := (&FileLoader{RSALimiter: all}).LoadCertificate(testKeyPair("rsa.crt", "rsa-pkcs1.key"), "")
	if err != nil {
		t.Fatal(err)
	}
	signed := make(chan error, 1)
	sign := func() {
		sum := sha256.Sum256([]byte("hello"))
		signature, err := c.PrivateKey.(crypto.Signer).Sign(nil, sum[:], crypto.SHA256)
		if err == nil {
			err = rsa.VerifyPKCS1v15(c.Leaf.PublicKey.(*rsa.PublicKey), crypto.SHA256, sum[:], signature)
		}
		signed <- err
	}
	for range runtime.GOMAXPROCS(0) {
		all.Acquire()
	}
	go sign()
	select {
	case <-signed:
		t.Fatal("signed without a free slot")
	case <-time.After(100 * time.Millisecond): // 100 times the duration of a signature
	}
	for range runtime.GOMAXPROCS(0) {
		all.Release()
	}
	if err := <-signed; err != nil {
		t.Error(err)
	}
	if err := all.Close(); err != nil {
		t.Error(err)
	}
	for range 2 * runtime.GOMAXPROCS(0) { // without slots, signing never blocks
		sign()
		if <-signed != nil {
			t.Error("signing failed after shutdown")
		}
	}
}

// closedClient is a connection whose client has given up.
type closedClient struct{ net.Conn }

func (closedClient) PeerClosed() bool { return true }

func TestHandshakeOfClosedClientStopsWaitingForSlot(t *testing.T) {
	t.Parallel()
	slots, err := yield.New(host.Host{})
	if err != nil {
		t.Fatal(err)
	}
	defer slots.Close()
	for range runtime.GOMAXPROCS(0) {
		slots.Acquire()
	}
	s, err := NewServer(&ServerOptions{KeyPairs: []KeyPair{testKeyPair("rsa.crt", "rsa-pkcs1.key")}, FileLoader: &FileLoader{RSALimiter: slots}})
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.config.GetCertificate(&tls.ClientHelloInfo{Conn: closedClient{}})
	if err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(time.Minute, slots.Release).Stop()
	if _, err := c.PrivateKey.(crypto.Signer).Sign(nil, make([]byte, sha256.Size), crypto.SHA256); err != errClientClosed {
		t.Errorf("got %v, want %v", err, errClientClosed)
	}
}
