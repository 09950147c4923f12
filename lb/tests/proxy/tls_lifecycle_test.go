package proxy

import (
	"bufio"
	"crypto/tls"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// renegotiating is a TLS 1.2 server that requests a client certificate after reading the request, like servers that
// require one only for some paths.
const renegotiating = `
const tls = require('tls'), fs = require('fs');
const server = tls.createServer({ key: fs.readFileSync(process.argv[1]), cert: fs.readFileSync(process.argv[2]), maxVersion: 'TLSv1.2' }, s => {
  s.on('error', () => {});
  s.on('data', () => s.renegotiate({ requestCert: true, rejectUnauthorized: false }, err => {
    const body = err ? String(err) : String((s.getPeerCertificate().subject || {}).CN);
    s.write('HTTP/1.1 200 OK\r\nContent-Length: ' + body.length + '\r\n\r\n' + body);
  }));
});
server.listen(0, '127.0.0.1', () => console.log(server.address().port));
`

// The peer may request a certificate by renegotiation, repeatedly.
// The test is not parallel: until its exec, the child process would keep open the sockets that other tests close.
func TestUpstreamRenegotiates(t *testing.T) {
	testtier.Slow(t)
	node := program.Require(t, "node")
	own := newKeyPair(t, "peer.example")
	client := newKeyPair(t, "client.example")
	cmd := exec.CommandContext(t.Context(), node, "-e", renegotiating, own.key, own.cert)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	port, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	f := start(t, "server { listen LISTEN; location / { proxy_pass https://127.0.0.1:"+strings.TrimSpace(port)+
		"; proxy_ssl_certificate "+client.cert+"; proxy_ssl_certificate_key "+client.key+"; } }")
	for range 3 {
		if r := f.get("/"); !strings.HasSuffix(r, "\r\n\r\nclient.example") {
			t.Errorf("%s\n%s", r, f.log)
		}
	}
}

// A peer that accepts the connection but never completes the handshake times out.
func TestSlowHandshake(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	for _, pass := range []string{
		"proxy_pass https://PEER; proxy_connect_timeout 100ms;",
		"proxy_pass https://PEER; proxy_read_timeout 100ms;",
		"proxy_pass https://PEER; proxy_connect_timeout 100ms; proxy_http_version 2;",
		"grpc_pass grpcs://PEER; grpc_connect_timeout 100ms;",
	} {
		f := start(t, "server { listen LISTEN; location / { "+strings.ReplaceAll(pass, "PEER", l.Addr().String())+" } }")
		if s := status(f.get("/")); s != "504 Gateway Time-out" {
			t.Errorf("%s: got %s, want 504", pass, s)
		}
		f.log.await(t, "upstream timed out (110: Connection timed out) while SSL handshaking to upstream")
	}
}

// The peer receives close_notify regardless of which side ends the session.
func TestUpstreamTLSCloseNotify(t *testing.T) {
	t.Parallel()
	notified := make(chan bool, 1)
	p := newTLSPeer(t, &tls.Config{Certificates: []tls.Certificate{newKeyPair(t, "p").tls}}, func(c *rawConn) {
		c.readMessage()
		c.send(ok)
		n, _ := c.Conn.(*tls.Conn).NetConn().Read(make([]byte, 1)) // either a close_notify record or a bare EOF
		notified <- n > 0
	})
	f := start(t, "upstream u { server "+p.String()+"; keepalive 0; } server { listen LISTEN; location / { proxy_pass https://u; } }")
	f.get("/")
	select {
	case yes := <-notified:
		if !yes {
			t.Error("the connection ends without close_notify")
		}
	case <-time.After(testTimeout):
		t.Error("the connection stays open")
	}
}
