package harness

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/weir-lb/weir/cluster-test/network"
)

// HTTP3Client sends one HTTP/3 request at a time. It repeats a request only where RFC 9114 guarantees that the server
// has not processed it.
type HTTP3Client struct {
	Addr      string
	transport *quic.Transport
	TLS       *tls.Config
	Config    *quic.Config
	Conn      *quic.Conn
	http      *http3.ClientConn
	Dials     int
}

// NewHTTP3Client returns a client on a host, or on loopback if host is nil.
func NewHTTP3Client(t *testing.T, host *network.Host, addr string) *HTTP3Client {
	t.Helper()
	var socket *net.UDPConn
	if err := host.InNamespace(func() (err error) { socket, err = net.ListenUDP("udp", nil); return err }); err != nil {
		t.Fatal(err)
	}
	c := &HTTP3Client{
		Addr: addr, transport: &quic.Transport{Conn: socket}, TLS: &tls.Config{InsecureSkipVerify: true, ServerName: "example.com", NextProtos: []string{"h3"}},
		Config: &quic.Config{HandshakeIdleTimeout: Timeout, MaxIdleTimeout: Timeout},
	}
	t.Cleanup(func() {
		c.Disconnect()
		c.transport.Close()
		socket.Close()
	})
	return c
}

// Disconnect closes the connection, so that the next request opens a new one.
func (c *HTTP3Client) Disconnect() {
	if c.Conn != nil {
		c.Conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
	}
	c.Conn = nil
}

func (c *HTTP3Client) connect(ctx context.Context) (err error) {
	if c.Conn != nil {
		return nil
	}
	c.Conn, err = c.transport.Dial(ctx, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(c.Addr)), c.TLS, c.Config)
	if err != nil {
		return err
	}
	c.http = (&http3.Transport{}).NewClientConn(c.Conn)
	c.Dials++
	return nil
}

// StartUpload sends the header of a request. The caller writes the body, and reads the response.
func (c *HTTP3Client) StartUpload(ctx context.Context, path string) (*http3.RequestStream, error) {
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	s, err := c.http.OpenRequestStream(ctx)
	if err != nil {
		return nil, err
	}
	return s, s.SendRequestHeader(newHTTP3Request(path))
}

func newHTTP3Request(path string) *http.Request {
	req, _ := http.NewRequest("QUERY", "https://example.com"+path, nil) // for POST, quic-go would announce an empty body
	return req
}

// Start sends body and returns the response with its body unread.
func (c *HTTP3Client) Start(ctx context.Context, path, body string) (resp *http.Response, err error) {
	for {
		if err := c.connect(ctx); err != nil {
			return nil, err
		}
		s, err := c.http.OpenRequestStream(ctx)
		if err == nil {
			s.SetDeadline(time.Now().Add(10 * Timeout))
			if s.SendRequestHeader(newHTTP3Request(path)) == nil { // ReadResponse reports the other errors
				io.WriteString(s, body)
				s.Close()
				resp, err = s.ReadResponse()
				if e, ok := errors.AsType[*http3.Error](err); !ok || (e.ErrorCode != http3.ErrCodeRequestRejected && e.Remote) {
					return resp, err
				}
			}
		} else if ctx.Err() != nil {
			return nil, err
		}
		c.Disconnect() // after GOAWAY
	}
}

// Send returns the response's body.
func (c *HTTP3Client) Send(ctx context.Context, body string) (string, error) {
	resp, err := c.Start(ctx, "/", body)
	if err != nil {
		return "", err
	}
	got, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return string(got), err
}
