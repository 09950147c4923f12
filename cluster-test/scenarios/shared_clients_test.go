package scenarios

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
)

// startStreamBackend serves downloads, uploads, WebSockets and datagrams, and tells which node has sent them.
func startStreamBackend(t *testing.T, h *network.Host) {
	listener, err := h.Listen("tcp", ":80")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(serveStream)}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })

	var socket net.PacketConn
	if err := h.InNamespace(func() (err error) { socket, err = net.ListenPacket("udp", ":53"); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	go func() {
		buf := make([]byte, 1<<16)
		for {
			n, session, err := socket.ReadFrom(buf)
			if err != nil {
				return
			}
			socket.WriteTo(fmt.Appendf(nil, "%d %s", n, session), session)
		}
	}()
}

func serveStream(w http.ResponseWriter, r *http.Request) {
	node := fmt.Sprint("n", netip.MustParseAddrPort(r.RemoteAddr).Addr().As4()[3])
	control := http.NewResponseController(w)
	switch r.URL.Path {
	case "/":
		w.Header().Set("Connection", "close") // so that each long connection has a new one to the backend
		fmt.Fprint(w, node, " ", r.Header.Get("X-Real-IP"))
	case "/download": // until the client leaves
		w.Header().Set("X-Node", node)
		for r.Context().Err() == nil {
			w.Write(make([]byte, chunkSize))
			control.Flush()
			sleepCtx(r.Context(), stepInterval)
		}
	case "/upload":
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n)
	case "/wstunnel/":
		conn, buffered, _ := control.Hijack()
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nX-Node: %s\r\n\r\n", node)
		for frame := make([]byte, len(pingFrame)); ; {
			if _, err := io.ReadFull(buffered, frame); err != nil {
				return
			}
			io.WriteString(conn, pongFrame)
		}
	}
}

const (
	chunkSize    = 8 << 10
	stepInterval = 100 * time.Millisecond

	pingFrame = "\x81\x84\x00\x00\x00\x00ping"
	pongFrame = "\x81\x04ping"
)

// longClient is a connection or a session that makes progress in steps.
type longClient struct {
	kind   string
	node   string // that serves it, if the client knows
	step   func() error
	finish func() error
	err    error
}

// longClients keeps connections busy.
type longClients struct {
	list    []*longClient
	stop    context.CancelFunc
	running sync.WaitGroup
}

// startLongClients opens count connections of each kind, one after the other.
func (s *sharedSite) startLongClients(count int, kinds ...func() *longClient) *longClients {
	ctx, stop := context.WithCancel(s.T.Context())
	clients := &longClients{stop: stop}
	s.T.Cleanup(clients.running.Wait)
	for range count {
		for _, open := range kinds {
			c := open()
			if err := c.step(); err != nil {
				s.T.Fatalf("%s: %v", c.kind, err)
			}
			clients.list = append(clients.list, c)
			clients.running.Go(func() {
				for ; ctx.Err() == nil && c.err == nil; sleepCtx(ctx, stepInterval) {
					c.err = c.step()
				}
				if c.err == nil && s.T.Context().Err() == nil {
					c.err = c.step()
				}
				c.err = cmp.Or(c.err, c.finish())
			})
		}
	}
	return clients
}

// startAllKinds opens 60 TCP connections, and some of HTTP/3 and UDP.
func (s *sharedSite) startAllKinds() []*longClients {
	return []*longClients{
		s.startLongClients(15, s.openWebSocket, s.openDownload, s.openUpload(chunkSize), s.openUpload(1)),
		s.startLongClients(4, s.openHTTP3, s.openUDPSession),
	}
}

// end finishes the connections, and returns those that have failed.
func (c *longClients) end() (failed []*longClient) {
	c.stop()
	c.running.Wait()
	for _, client := range c.list {
		if client.err != nil {
			failed = append(failed, client)
		}
	}
	return failed
}

func (s *sharedSite) checkAllComplete(groups ...*longClients) {
	s.T.Helper()
	hasFailed := false
	for _, clients := range groups {
		if failed := clients.end(); len(failed) > 0 {
			if !hasFailed {
				s.logCloseReasons()
			}
			hasFailed = true
			s.T.Errorf("%d of %d connections have failed; the first is %s: %v", len(failed), len(clients.list), failed[0].kind, failed[0].err)
		}
	}
}

// logCloseReasons logs why each node has first closed connections. Later lines push that out of DumpLogs.
func (s *sharedSite) logCloseReasons() {
	s.T.Helper()
	reason := regexp.MustCompile(`.*(the move closes|closing the|cannot pass on).*`)
	for _, n := range s.Nodes {
		if line := reason.FindString(n.Log()); line != "" {
			s.T.Logf("%s: %s", n.Name, line)
		}
	}
}

// siteConn is a connection whose operations have a deadline.
type siteConn struct {
	net.Conn
	in *bufio.Reader
}

func (s *sharedSite) dial(network string, port uint16, request string) siteConn {
	s.T.Helper()
	conn, err := s.Clients.Dial(s.T.Context(), network, s.hostPort(port))
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { conn.Close() })
	if tcp, isTCP := conn.(*net.TCPConn); isTCP {
		tcp.SetKeepAlive(false)
		io.WriteString(conn, request)
	}
	return siteConn{Conn: conn, in: bufio.NewReader(conn)}
}

func (c siteConn) send(text string) error {
	c.SetDeadline(time.Now().Add(harness.Timeout))
	_, err := io.WriteString(c, text)
	return err
}

func (c siteConn) expect(want string) error {
	c.SetDeadline(time.Now().Add(harness.Timeout))
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c.in, got); err != nil {
		return err
	}
	if string(got) != want {
		return fmt.Errorf("got %q, want %q", got, want)
	}
	return nil
}

func (s *sharedSite) readResponse(c siteConn) *http.Response {
	s.T.Helper()
	c.SetDeadline(time.Now().Add(harness.Timeout))
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		s.T.Fatal(err)
	}
	return resp
}

// dialWebSocket returns a WebSocket, and the name of its node.
func (s *sharedSite) dialWebSocket() (siteConn, string) {
	c := s.dial("tcp", 80, "GET /wstunnel/ HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	return c, s.readResponse(c).Header.Get("X-Node")
}

func (s *sharedSite) openWebSocket() *longClient {
	c, node := s.dialWebSocket()
	step := func() error {
		if err := c.send(pingFrame); err != nil {
			return err
		}
		return c.expect(pongFrame)
	}
	return &longClient{kind: "a WebSocket", node: node, step: step, finish: c.Close}
}

func (s *sharedSite) openDownload() *longClient {
	c := s.dial("tcp", 80, "GET /download HTTP/1.1\r\nHost: a\r\n\r\n")
	resp := s.readResponse(c)
	buf := make([]byte, chunkSize)
	step := func() (err error) {
		c.SetDeadline(time.Now().Add(harness.Timeout))
		for range 2 { // faster than the backend, so that no old data hides a cut
			if _, err := io.ReadFull(resp.Body, buf); err != nil {
				return err
			}
		}
		return nil
	}
	return &longClient{kind: "a download", node: resp.Header.Get("X-Node"), step: step, finish: c.Close}
}

// openUpload returns a function that opens a request whose body grows by size bytes in each step.
func (s *sharedSite) openUpload(size int) func() *longClient {
	return func() *longClient {
		c := s.dial("tcp", 80, "POST /upload HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
		sent := 0
		step := func() error {
			sent += size
			return c.send(fmt.Sprintf("%x\r\n%s\r\n", size, strings.Repeat("x", size)))
		}
		finish := func() error {
			defer c.Close()
			if err := c.send("0\r\n\r\n"); err != nil {
				return err
			}
			resp, err := http.ReadResponse(c.in, nil)
			if err != nil {
				return err
			}
			return checkUploaded(resp, sent)
		}
		return &longClient{kind: "an upload", step: step, finish: finish}
	}
}

func checkUploaded(resp *http.Response, sent int) error {
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != strconv.Itoa(sent) {
		return fmt.Errorf("the backend got %q of %d bytes: %v", body, sent, err)
	}
	return nil
}

func (s *sharedSite) openHTTP3() *longClient {
	c := harness.NewHTTP3Client(s.T, s.Clients, s.hostPort(443))
	resp, err := c.Start(s.T.Context(), "/download", "")
	if err != nil {
		s.T.Fatal(err)
	}
	buf := make([]byte, 2*chunkSize)
	step := func() error {
		timeout := time.AfterFunc(harness.Timeout, func() { resp.Body.Close() })
		defer timeout.Stop()
		_, err := io.ReadFull(resp.Body, buf)
		return err
	}
	finish := func() error {
		c.Disconnect()
		return nil
	}
	return &longClient{kind: "a download by HTTP/3", node: resp.Header.Get("X-Node"), step: step, finish: finish}
}

func (s *sharedSite) openHTTP3Upload() *longClient {
	c := harness.NewHTTP3Client(s.T, s.Clients, s.hostPort(443))
	stream, err := c.StartUpload(s.T.Context(), "/upload")
	if err != nil {
		s.T.Fatal(err)
	}
	sent := 0
	step := func() error {
		stream.SetDeadline(time.Now().Add(harness.Timeout))
		n, err := stream.Write(make([]byte, chunkSize))
		sent += n
		return err
	}
	finish := func() error {
		defer c.Disconnect()
		stream.Close()
		resp, err := stream.ReadResponse()
		if err != nil {
			return err
		}
		return checkUploaded(resp, sent)
	}
	return &longClient{kind: "an upload by HTTP/3", step: step, finish: finish}
}

// openUDPSession sends datagrams that need fragments. The backend must see all of them come from one port of one node.
func (s *sharedSite) openUDPSession() *longClient {
	const size, attempts = 3000, 20
	c := s.dial("udp", 53, "")
	var first []byte
	step := func() (err error) {
		response := make([]byte, 100)
		for range attempts {
			c.Write(make([]byte, size))
			c.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
			var n int
			n, err = c.Read(response)
			if err != nil {
				continue
			}
			if first == nil {
				first = response[:n]
			}
			if !bytes.Equal(response[:n], first) || !bytes.HasPrefix(first, fmt.Append(nil, size)) {
				return fmt.Errorf("the session has changed from %q to %q", first, response[:n])
			}
			return nil
		}
		return err
	}
	return &longClient{kind: "a UDP session", step: step, finish: c.Close}
}
