package cert

import (
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"runtime"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/turns"
)

// As many signatures of RSA run at a time as there are processors; the next one waits for the end of one.
func TestTurns(t *testing.T) {
	t.Parallel()
	all, err := turns.New()
	if err != nil {
		t.Fatal(err)
	}
	c, err := (&Files{Turns: all}).Load(testPair("rsa.crt", "rsa-pkcs1.key"), "")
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
		all.Take()
	}
	go sign()
	select {
	case <-signed:
		t.Fatal("signed out of turn")
	case <-time.After(100 * time.Millisecond): // a hundred times what a signature takes
	}
	for range runtime.GOMAXPROCS(0) {
		all.End()
	}
	if err := <-signed; err != nil {
		t.Error(err)
	}
	if err := all.Close(); err != nil {
		t.Error(err)
	}
	for range 2 * runtime.GOMAXPROCS(0) { // without turns nobody waits
		if sign(); <-signed != nil {
			t.Error("no signature after the end")
		}
	}
}
