package management

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/testing/tlstest"
)

const handshakeRecordType = 22

// begunHandshake is a connection that has already sent the first byte of its ClientHello. An old process closes silent ones.
type begunHandshake struct {
	net.Conn
	hasSkipped bool
}

func (c *begunHandshake) Write(p []byte) (int, error) {
	if c.hasSkipped {
		return c.Conn.Write(p)
	}
	c.hasSkipped = true
	n, err := c.Conn.Write(p[1:])
	return n + 1, err
}

// TestRotatingTicketKeyEndsQUICSessionsAndThoseOfOldProcess covers what a simulated cluster lacks.
func TestRotatingTicketKeyEndsQUICSessionsAndThoseOfOldProcess(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 1)
	c.AwaitRequestsAtShutdown = true
	n := c.Nodes[0]
	harness.WriteGuideCert(t, n.Path(""))
	quicAddr := harness.FreeAddress(t)
	streamAddr := harness.FreeAddress(t)
	const certificate = "ssl_certificate guide.crt; ssl_certificate_key guide.key;"
	n.MainConf = fmt.Sprintf("stream { server { listen %s ssl; ssl_handshake_timeout 5m; %s return hello; } }", streamAddr, certificate)
	c.Configure(fmt.Sprintf("server { listen LISTEN; listen %s quic; %s return 200; }", quicAddr, certificate))
	c.Start()
	n.AwaitOutput("ticket", "cluster", "status", "-o", "json")

	config := &tls.Config{InsecureSkipVerify: true, ServerName: "example.com", ClientSessionCache: &tlstest.FirstSessionCache{}}
	dial := func() *tls.Conn {
		conn, err := net.Dial("tcp", streamAddr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if _, err := conn.Write([]byte{handshakeRecordType}); err != nil {
			t.Fatal(err)
		}
		return tls.Client(&begunHandshake{Conn: conn}, config)
	}
	didResume := func(conn *tls.Conn) bool {
		t.Helper()
		_ = conn.SetDeadline(time.Now().Add(harness.Timeout)) // the read reports a failure
		if text, err := io.ReadAll(conn); string(text) != "hello" {
			t.Fatalf("got %q, %v", text, err)
		}
		return conn.ConnectionState().DidResume
	}
	// The old process accepts these two before the third, and their handshakes wait until after the upgrade.
	beforeRotation := dial()
	afterRotation := dial()
	didResume(dial())
	n.Upgrade()
	if !didResume(beforeRotation) {
		t.Fatal("the old process does not resume the session before the rotation")
	}

	client := harness.NewHTTP3Client(t, nil, quicAddr)
	client.TLS.ClientSessionCache = &tlstest.FirstSessionCache{}
	didResumeQUIC := func() bool {
		t.Helper()
		client.Disconnect()
		if _, err := client.Send(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		return client.Conn.ConnectionState().TLS.DidResume
	}
	c.Await("a QUIC session resumes", func() error {
		if !didResumeQUIC() {
			return errors.New("the handshake was a full one")
		}
		return nil
	})

	n.CLI("cluster", "keys", "rotate", "ticket")
	for name, resumed := range map[string]bool{"old process": didResume(afterRotation), "new process": didResume(dial()), "QUIC": didResumeQUIC()} {
		if resumed {
			t.Errorf("%s: the session resumes after the rotation", name)
		}
	}
}
