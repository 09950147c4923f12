package lb_test

import (
	"testing"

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
