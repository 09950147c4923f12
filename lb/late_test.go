package lb_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/lbtest"
)

// A server may close or reset a connection without a word, right behind a reply. Requests that it cannot have seen are made over another one,
// whatever their method.
func TestRequestAfterServerClosed(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*lbtest.Call){"closed": (*lbtest.Call).Close, "reset": (*lbtest.Call).Reset} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			closed := make(chan struct{}, 1)
			server := lbtest.StartBackend(t, func(c *lbtest.Call) {
				c.Answer(200, c.Body)
				end(c)
				closed <- struct{}{}
			})
			b := lbtest.Start(t, "events {} http { upstream u { server "+server.Addr()+"; keepalive 8; } server { listen "+front+"; location / { proxy_pass http://u; } } }")
			c := b.Dial(front)
			for range 100 {
				c.Send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi")
				if r := c.Reply(); r.Status != 200 || r.Body != "hi" {
					t.Fatal(r)
				}
				<-closed
			}
		})
	}
}

// What a faulty server sends behind a reply is no reply to the next request, though that follows at once.
func TestBytesBehindReply(t *testing.T) {
	t.Parallel()
	const surplus = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nstray"
	sized := func(size int) string {
		head := "HTTP/1.1 200 OK\r\nContent-Length: %06d\r\n\r\n"
		body := size - len(fmt.Sprintf(head, 0))
		return fmt.Sprintf(head, body) + strings.Repeat("x", body)
	}
	for name, reply := range map[string]struct{ first, late string }{
		"with it":            {sized(1000) + surplus, ""},
		"behind a full read": {sized(16<<10) + surplus, ""},
		"behind a splice":    {sized(100<<10) + surplus, ""},
		"a moment later":     {sized(1000), surplus},
		"where none belongs": {"HTTP/1.1 204 No Content\r\n\r\n", surplus},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			answered, sent := make(chan struct{}, 1), make(chan struct{}, 1)
			server := lbtest.StartBackend(t, func(c *lbtest.Call) {
				if c.Field("Faulty") == "" {
					c.Answer(200, "right")
					return
				}
				c.Send(reply.first)
				<-answered
				c.Send(reply.late)
				sent <- struct{}{}
			})
			b := lbtest.Start(t, "events {} http { upstream u { server "+server.Addr()+"; keepalive 8; } server { listen "+front+"; location / { proxy_pass http://u; } } }")
			c := b.Dial(front)
			for range 20 {
				c.Ask("GET / HTTP/1.1\nHost: a\nFaulty: yes")
				answered <- struct{}{}
				<-sent
				if r := c.Ask("GET / HTTP/1.1\nHost: a"); r.Body != "right" {
					t.Fatal(r)
				}
			}
		})
	}
}

// The head of a long reply does not wait for a body that is late, as the kernel would let it for 200 ms.
func TestHeadBeforeLateBody(t *testing.T) {
	t.Parallel()
	server := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\nfirst")
		c.Hang()
	})
	b := lbtest.Start(t, "events {} http { server { listen "+front+"; location / { proxy_pass http://"+server.Addr()+"; } } }")
	for range 20 { // of which one is not held up by other tests
		c, began := b.Dial(front), time.Now()
		c.Send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
		if c.HeadReply(); time.Since(began) < 150*time.Millisecond {
			return
		}
	}
	t.Error("the head has waited each time")
}
