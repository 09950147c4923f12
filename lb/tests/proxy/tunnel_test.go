package proxy

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

const upgradeConf = `proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection "upgrade"; `

const upgradeRequest = "GET /ws HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n"

const switching = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nX-Accel-Buffering: no\r\nX-A: 1\r\n\r\n"

// openTunnel returns a client whose upgrade request has reached a peer that then runs script.
func openTunnel(t *testing.T, conf, early string, script func(c *rawConn)) (*testProxy, *rawConn) {
	t.Helper()
	p := newPeer(t, func(c *rawConn) {
		c.readHeader()
		script(c)
	})
	f := startProxyTo(t, p, upgradeConf+conf)
	c := f.dial()
	c.send(upgradeRequest + early)
	return f, c
}

// A tunnel counts its bytes and obeys send_timeout, whether or not data arrives with the upgrade request.
func TestTunnelWithAndWithoutEarlyData(t *testing.T) {
	t.Parallel()
	for _, early := range []string{"", "pi"} {
		t.Run("byte counts, early "+early, func(t *testing.T) {
			t.Parallel()
			requestSize := make(chan int, 1)
			p := newPeer(t, func(p *rawConn) {
				requestSize <- len(p.readHeader())
				p.send(switching)
				_, _ = p.r.ReadString('\n')
				p.send("pong!\n")
			})
			f := start(t, `log_format sizes "$body_bytes_sent $upstream_bytes_received $upstream_bytes_sent"; server { listen LISTEN;
				location / { access_log DIR/access.log sizes; proxy_pass http://`+p.String()+"; "+upgradeConf+"} }")
			c := f.dial()
			c.send(upgradeRequest + early)
			c.readHeader()
			c.send("ping\n"[len(early):])
			if rest := c.readAll(); rest != "pong!\n" {
				t.Errorf("%q", rest)
			}
			c.Close()
			if err := f.b.Drain(t.Context()); err != nil { // waits until the request is logged
				t.Fatal(err)
			}
			want := fmt.Sprintln(6, len(switching)+6, <-requestSize+5)
			if got, err := os.ReadFile(f.dir + "/access.log"); string(got) != want {
				t.Errorf("logged %q, %v; want %q", got, err, want)
			}
		})
		t.Run("send_timeout, early "+early, func(t *testing.T) {
			t.Parallel()
			ended := make(chan error, 1)
			_, c := openTunnel(t, "proxy_read_timeout 1h; send_timeout 50ms;", early, func(p *rawConn) {
				p.send(switching)
				_, err := p.r.ReadString('\n')
				for chunk := make([]byte, 1<<20); err == nil; {
					_, err = p.Conn.Write(chunk)
				}
				ended <- err
			})
			c.readHeader()
			c.send("\n")
			if err := <-ended; os.IsTimeout(err) {
				t.Error("the tunnel stayed open although its client does not read")
			}
		})
	}
}

func TestTunnel(t *testing.T) {
	t.Parallel()
	t.Run("both ways, with early data", func(t *testing.T) {
		t.Parallel()
		_, c := openTunnel(t, "", "early", func(p *rawConn) {
			p.send(switching + "hello")
			b := make([]byte, 5)
			_, _ = io.ReadFull(p.r, b)
			p.send("<" + string(b) + ">")
			line, _ := p.r.ReadString('\n')
			p.send(line)
		})
		if got := formatResponse(c.readHeader()); got != "101 Switching Protocols|Upgrade: websocket|X-A: 1||" {
			t.Errorf("%q", got)
		}
		b := make([]byte, len("hello<early>"))
		if _, err := io.ReadFull(c.r, b); err != nil || string(b) != "hello<early>" {
			t.Errorf("%q %v", b, err)
		}
		c.send("line\n")
		if rest := c.readAll(); rest != "line\n" {
			t.Errorf("%q", rest)
		}
	})
	t.Run("the client closes", func(t *testing.T) {
		t.Parallel()
		ended := make(chan bool, 1)
		_, c := openTunnel(t, "", "", func(p *rawConn) {
			p.send(switching)
			ended <- p.waitClosed()
		})
		c.readHeader()
		_ = c.Close()
		if !<-ended {
			t.Error("the peer did not see the end of the connection")
		}
	})
	t.Run("idle", func(t *testing.T) {
		t.Parallel()
		_, c := openTunnel(t, "proxy_read_timeout 3s;", "", func(p *rawConn) {
			p.send(switching)
			p.waitClosed()
		})
		c.readHeader()
		if rest := c.readAll(); rest != "" {
			t.Errorf("%q", rest)
		}
	})
	t.Run("traffic in either direction resets the timeout", func(t *testing.T) {
		testtier.Slow(t)
		t.Parallel()
		_, c := openTunnel(t, "proxy_read_timeout 3s;", "", func(p *rawConn) {
			p.send(switching)
			line, _ := p.r.ReadString('.')
			p.send(line)
		})
		c.readHeader()
		for range 8 {
			<-time.After(450 * time.Millisecond)
			c.send("x")
		}
		c.send(".")
		if rest := c.readAll(); rest != "xxxxxxxx." {
			t.Errorf("%q", rest)
		}
	})
	t.Run("much both ways at once", func(t *testing.T) {
		t.Parallel()
		const size = 8 << 20
		data := bytes.Repeat([]byte("0123456789abcdef"), size/16)
		sum := make(chan int64, 1)
		_, c := openTunnel(t, "", "", func(p *rawConn) {
			p.send(switching)
			go func() { _, _ = p.Conn.Write(data) }()
			n, _ := io.CopyN(io.Discard, p.r, size)
			sum <- n
			p.waitClosed()
		})
		c.readHeader()
		go func() { _, _ = c.Conn.Write(data) }()
		got := make([]byte, size)
		if _, err := io.ReadFull(c.r, got); err != nil || !bytes.Equal(got, data) {
			t.Errorf("broken stream: %v", err)
		}
		if n := <-sum; n != size {
			t.Errorf("the peer got %d bytes", n)
		}
	})
	t.Run("a peer that does not read holds the client back", func(t *testing.T) {
		t.Parallel()
		seen := make(chan struct{})
		_, c := openTunnel(t, "", "", func(p *rawConn) {
			p.send(switching)
			<-seen
		})
		defer close(seen)
		c.readHeader()
		_ = c.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
		n, err := c.Conn.Write(make([]byte, 64<<20))
		if ne, isNet := err.(net.Error); !isNet || !ne.Timeout() {
			t.Errorf("%d bytes were accepted, %v", n, err)
		}
	})
	t.Run("an ordinary answer", func(t *testing.T) {
		t.Parallel()
		_, c := openTunnel(t, "", "", func(p *rawConn) { p.send("HTTP/1.1 426 No\r\nContent-Length: 0\r\n\r\n") })
		if h, _ := c.readMessage(); !strings.HasPrefix(h, "HTTP/1.1 426 No") {
			t.Errorf("%q", h)
		}
	})
}
