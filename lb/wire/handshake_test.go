package wire_test

import (
	"crypto/tls"
	"errors"
	"syscall"
	"testing"
)

// A client without TCP_NODELAY sends its request only once its Finished message has been acknowledged.
func TestServerDoesNotDelayTheLastACKOfAHandshake(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version    uint16
		handshakes int // the second resumes the session
	}{{tls.VersionTLS13, 1}, {tls.VersionTLS12, 2}} {
		serverConfig := serverTLSConfig(t, c.version)
		clientConfig := &tls.Config{InsecureSkipVerify: true, ServerName: "a", ClientSessionCache: tls.NewLRUClientSessionCache(1)}
		quickACK := 0
		for range c.handshakes {
			s, remote := streamPair(t)
			done := make(chan error, 1)
			go func() { done <- tls.Client(remote, clientConfig).Handshake() }()
			if err := s.StartTLS(serverConfig, true, timeout); err != nil {
				t.Fatal(err)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			s.Control(func(fd int) { quickACK, _ = syscall.GetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_QUICKACK) })
		}
		if quickACK == 0 {
			t.Errorf("%s: the socket still delays ACKs", tls.VersionName(c.version))
		}
	}
}

func TestRelayDoesNotDelayTheLastACKOfAHandshake(t *testing.T) {
	t.Parallel()
	x, farClient, farServer := newTestRelay(t)
	x.CarriesTLS = true
	if err := x.Start(); err != nil {
		t.Fatal(err)
	}
	serverConfig := serverTLSConfig(t, tls.VersionTLS13)
	done := make(chan error, 1)
	go func() { done <- tls.Client(farClient, &tls.Config{InsecureSkipVerify: true}).Handshake() }()
	if err := errors.Join(tls.Server(farServer, serverConfig).Handshake(), <-done); err != nil {
		t.Fatal(err)
	}
	quickACK := 0
	x.Client.Control(func(fd int) { quickACK, _ = syscall.GetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_QUICKACK) })
	if quickACK == 0 {
		t.Error("the socket still delays ACKs")
	}
}
