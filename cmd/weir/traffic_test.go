package main

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// traffic runs clients of all kinds. They never retry, so every failure is recorded.
type traffic struct {
	address string
	served  atomic.Int64
	stop    chan struct{}
	clients sync.WaitGroup

	mu     sync.Mutex
	failed []string
}

// startTraffic starts clients against a weir whose location /echo proxies to echoServer. newConnClients of them open a
// new connection for each request.
func startTraffic(t *testing.T, address string, newConnClients int) *traffic {
	t.Helper()
	c := &traffic{address: address, stop: make(chan struct{})}
	for i := range 8 {
		c.clients.Go(func() { c.runKeepaliveClient(time.Duration(i*i) * 5 * time.Millisecond) })
	}
	for range newConnClients {
		c.clients.Go(c.runNewConnClient)
	}
	for range 2 {
		c.clients.Go(c.runHTTP2Client)
	}
	c.clients.Go(c.runWebSocketClient)
	return c
}

// stopAndCheck stops all clients and fails the test if any request failed.
func (c *traffic) stopAndCheck(s *instance) {
	s.t.Helper()
	s.eventually("20 responses", func() bool { return c.served.Load() >= 20 })
	close(c.stop)
	c.clients.Wait()
	served := c.served.Load()
	if len(c.failed) > 0 {
		s.t.Errorf("%d requests served, %d failed: %s\n%s", served, len(c.failed), strings.Join(c.failed[:min(len(c.failed), 10)], "\n"), s.read(s.log))
	}
	s.t.Logf("%d requests served", served)
}

func (c *traffic) isRunning() bool {
	select {
	case <-c.stop:
		return false
	default:
		return true
	}
}

// pause sleeps between requests for up to maxDelay.
func (c *traffic) pause(maxDelay time.Duration) {
	if maxDelay == 0 {
		return
	}
	select {
	case <-time.After(rand.N(maxDelay)):
	case <-c.stop:
	}
}

func (c *traffic) count(kind string, err error) {
	if err == nil {
		c.served.Add(1)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = append(c.failed, fmt.Sprintf("%s %s: %v", time.Now().Format("05.000"), kind, err))
}

// runKeepaliveClient sends requests with a pause between them, and reuses each connection until a response closes it.
func (c *traffic) runKeepaliveClient(pause time.Duration) {
	var conn net.Conn
	var responses *bufio.Reader
	for c.isRunning() {
		var err error
		if conn == nil {
			conn, err = net.Dial("tcp", c.address)
			if err != nil {
				c.count("new keepalive connection", err)
				continue
			}
			responses = bufio.NewReader(conn)
		}
		ends, err := exchange(conn, responses, "")
		c.count(fmt.Sprintf("keepalive connection, pause %s", pause), err)
		if err != nil || ends {
			conn.Close()
			conn = nil
		}
		c.pause(pause)
	}
	if conn != nil {
		conn.Close()
	}
}

// exchange sends a request and reads the response.
func exchange(conn net.Conn, responses *bufio.Reader, fields string) (ends bool, err error) {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return false, err
	}
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n"+fields+"\r\n"); err != nil {
		return false, err
	}
	r, err := http.ReadResponse(responses, nil)
	if err != nil {
		return false, err
	}
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return false, err
	}
	if r.StatusCode != 200 {
		err = fmt.Errorf("status %d", r.StatusCode)
	}
	return r.Close, err
}

// runNewConnClient opens a new connection for each request.
func (c *traffic) runNewConnClient() {
	for c.isRunning() {
		conn, err := net.Dial("tcp", c.address)
		if err == nil {
			_, err = exchange(conn, bufio.NewReader(conn), "Connection: close\r\n")
			conn.Close()
		}
		c.count("new connection", err)
	}
}

// runHTTP2Client sends requests over HTTP/2.
func (c *traffic) runHTTP2Client() {
	transport := &http.Transport{Protocols: &http.Protocols{}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: timeout}
	for c.isRunning() {
		// The client retries a POST only if HTTP/2 guarantees that the server has not processed it.
		r, err := client.Post("http://"+c.address+"/", "text/plain", strings.NewReader("body"))
		if err == nil {
			_, err = io.Copy(io.Discard, r.Body)
			r.Body.Close()
			if r.StatusCode != 200 || r.ProtoMajor != 2 {
				err = fmt.Errorf("%s %s", r.Proto, r.Status)
			}
		}
		c.count("HTTP/2", err)
	}
}

// runWebSocketClient keeps one upgraded connection open for the whole test.
func (c *traffic) runWebSocketClient() {
	conn, err := net.Dial("tcp", c.address)
	if err != nil {
		c.count("WebSocket", err)
		return
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	_, err = io.WriteString(conn, "GET /echo HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	if err == nil {
		_, err = http.ReadResponse(responses, nil)
	}
	for err == nil && c.isRunning() {
		word := fmt.Sprintln(rand.Int())
		err = conn.SetDeadline(time.Now().Add(timeout))
		if _, failed := io.WriteString(conn, word); failed != nil {
			err = failed
		}
		if back, failed := responses.ReadString('\n'); failed != nil || back != word {
			err = fmt.Errorf("%q came back as %q: %v", word, back, failed)
		}
		c.count("WebSocket", err)
		c.pause(time.Millisecond)
	}
	if err != nil {
		c.count("WebSocket", err)
	}
}

// echoServer accepts any protocol upgrade and echoes the data.
func echoServer(t *testing.T) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				in := bufio.NewReader(conn)
				if _, err := http.ReadRequest(in); err != nil {
					return
				}
				if _, err := io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"); err == nil {
					_, _ = io.Copy(conn, in) // until the client closes
				}
			}()
		}
	}()
	return l.Addr().String()
}
