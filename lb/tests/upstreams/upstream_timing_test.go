package upstreams

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// A server may close or reset a connection right after a response. Requests that it cannot have seen are retried on
// another connection, whatever their method.
func TestRequestAfterServerClosed(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*lbtest.Call){"closed": (*lbtest.Call).Close, "reset": (*lbtest.Call).Reset} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			closed := make(chan struct{}, 1)
			server := lbtest.StartBackend(t, func(c *lbtest.Call) {
				c.Respond(200, c.Body)
				end(c)
				closed <- struct{}{}
			})
			b := lbtest.Start(t, "events {} http { upstream u { server "+server.Addr()+
				"; keepalive 8; } server { listen "+fixture.Addr+"; location / { proxy_pass http://u; } } }")
			c := b.Dial(fixture.Addr)
			for range 100 {
				c.Send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi")
				if r := c.ReadResponse(); r.Status != 200 || r.Body != "hi" {
					t.Fatal(r)
				}
				<-closed
			}
		})
	}
}

// Extra bytes that a broken server sends after a response are not taken as the response to the next request, even an
// immediate one.
func TestExtraBytesAfterResponse(t *testing.T) {
	t.Parallel()
	const surplus = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nstray"
	sized := func(size int) string {
		head := "HTTP/1.1 200 OK\r\nContent-Length: %06d\r\n\r\n"
		body := size - len(fmt.Sprintf(head, 0))
		return fmt.Sprintf(head, body) + strings.Repeat("x", body)
	}
	for name, response := range map[string]struct{ first, late string }{
		"with it":            {sized(1000) + surplus, ""},
		"behind a full read": {sized(16<<10) + surplus, ""},
		"behind a splice":    {sized(100<<10) + surplus, ""},
		"a moment later":     {sized(1000), surplus},
		"where none belongs": {"HTTP/1.1 204 No Content\r\n\r\n", surplus},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			answered := make(chan struct{}, 1)
			sent := make(chan struct{}, 1)
			server := lbtest.StartBackend(t, func(c *lbtest.Call) {
				if c.Header("Faulty") == "" {
					c.Respond(200, "right")
					return
				}
				c.Send(response.first)
				<-answered
				c.Send(response.late)
				sent <- struct{}{}
			})
			b := lbtest.Start(t, "events {} http { upstream u { server "+server.Addr()+
				"; keepalive 8; } server { listen "+fixture.Addr+"; location / { proxy_pass http://u; } } }")
			c := b.Dial(fixture.Addr)
			for range 20 {
				c.Do("GET / HTTP/1.1\nHost: a\nFaulty: yes")
				answered <- struct{}{}
				<-sent
				if r := c.Do("GET / HTTP/1.1\nHost: a"); r.Body != "right" {
					t.Fatal(r)
				}
			}
		})
	}
}

// The headers of a long response do not wait for a late body; the kernel would hold them for 200 ms.
func TestHeadersSentBeforeLateBody(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	server := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\nfirst")
		c.Hang()
	})
	b := lbtest.Start(t, "events {} http { server { listen "+fixture.Addr+"; location / { proxy_pass http://"+server.Addr()+"; } } }")
	for range 20 { // one of them escapes interference from other tests
		c := b.Dial(fixture.Addr)
		began := time.Now()
		c.Send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
		c.ReadHEADResponse()
		if time.Since(began) < 150*time.Millisecond {
			return
		}
	}
	t.Error("the head has waited each time")
}
