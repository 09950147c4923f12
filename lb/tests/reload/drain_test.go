package reload

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// A client that connected before the drain gets a response, even if it sends its request afterwards.
func TestDrainServesConnectedClients(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, secure := range []bool{false, true} {
		// Clients get one second, which a busy machine may use up.
		lbtest.Await(t, func() bool { return requestDuringDrain(t, secure) < 900*time.Millisecond }, func() string { return "the client was always late" })
	}
}

// requestDuringDrain sends a request on a connection opened before the drain and returns the elapsed time. A timely
// request must be served.
func requestDuringDrain(t *testing.T, secure bool) (took time.Duration) {
	b := fixture.StartTLS(t, `events {} http { ssl_certificate open.crt; ssl_certificate_key open.key;
		server { listen 127.0.0.1:8080; listen 127.0.0.1:8443 ssl; return 200 ok; } }`)
	addr := fixture.Addr
	if secure {
		addr = fixture.TLSAddr
	}
	client := b.Dial(addr)
	began := time.Now()
	drained := make(chan struct{})
	go func() { defer close(drained); b.MustDrain() }()
	lbtest.Await(t, func() bool { return len(b.Addrs()) == 0 }, func() string { return "it still listens" })
	var err error
	if secure {
		client, err = client.TLS(&tls.Config{InsecureSkipVerify: true})
	}
	r := &lbtest.Response{}
	if err == nil {
		r = client.Do(fixture.Get)
	}
	took = time.Since(began)
	if took < 900*time.Millisecond && (err != nil || r.Body != "ok" || r.Header("Connection") != "close") {
		t.Error(r, err)
	}
	<-drained
	return took
}
