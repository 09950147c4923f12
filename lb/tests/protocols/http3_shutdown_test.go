package protocols

import (
	"context"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/http3"
	"github.com/weir-lb/weir/lb/lbtest"
)

// announcingGoAway is the stream ID of a GOAWAY that rejects no request.
const announcingGoAway = 1<<62 - 4

// A drain announces itself, rejects only requests that it has not seen, and waits until the client has its responses.
func TestHTTP3Drain(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		select {
		case <-release:
		case <-t.Context().Done():
		}
		c.Respond(200, fixture.LongText())
	})
	b := fixture.StartH3(t, `lingering_timeout 1h; location / { proxy_pass http://`+be.Addr()+`; }`)
	c := b.DialHTTP3(fixture.TLSAddr)
	active := c.Start(lbtest.HTTP3Request("GET /"))
	be.AwaitCalls(t, 1)
	drained := make(chan struct{})
	go func() {
		if b.Drain(context.Background()) == nil {
			close(drained)
		}
	}()
	if first, final := c.AwaitGoAway(), c.AwaitGoAway(); first != announcingGoAway || final != 4 {
		t.Errorf("GOAWAY frames with stream IDs %d and %d", first, final)
	}
	late := c.Start(lbtest.HTTP3Request("GET /"))
	late.ReadResponse()
	if late.ResetCode() != uint64(http3.RequestRejected) {
		t.Error("a request after the final GOAWAY:", late.Err)
	}
	close(release)
	fixture.CheckResponse(t, active.ReadResponse(), "200 "+fixture.LongText())
	select {
	case <-drained:
		t.Error("the drain did not wait for the client to close the connection")
	default:
	}
	_ = c.CloseWithError(0x100, "")
	fixture.AwaitClosed(t, "the end of the drain", drained)
}

// Each keepalive limit ends the connection with GOAWAY, even if the client does not close it.
func TestHTTP3KeepaliveLimits(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"keepalive_requests 1", "keepalive_time 1ms; keepalive_requests 1000000", "keepalive_timeout 10ms", "keepalive_timeout 0"} {
		t.Run(limit, func(t *testing.T) {
			t.Parallel()
			b := fixture.StartH3(t, limit+`; lingering_timeout 1h; return 200 ok;`)
			c := b.DialHTTP3(fixture.TLSAddr)
			fixture.CheckResponse(t, c.Do(lbtest.HTTP3Request("GET /")), "200 ok")
			if strings.HasPrefix(limit, "keepalive_time ") { // checked for each request, with a clock that ticks once a second
				lbtest.Await(t, func() bool {
					s := c.Start(lbtest.HTTP3Request("GET /"))
					s.ReadResponse()
					return s.ResetCode() == uint64(http3.RequestRejected)
				}, func() string { return "requests are still served" })
			}
			if id := c.AwaitGoAway(); id != announcingGoAway {
				t.Error("GOAWAY with stream ID", id)
			}
			fixture.Reload(t, b, h3Site(`lingering_timeout 1ms;`))
			if code := c.AwaitClose(); code != uint64(http3.NoError) {
				t.Errorf("closed with %#x", code)
			}
		})
	}
}

// While a request waits for its upstream, the server sends frames so that QUIC's idle timeout does not expire.
func TestHTTP3PingsDuringRequests(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	be := lbtest.StartBackend(t, (*lbtest.Call).Hang)
	c := fixture.StartH3(t, `keepalive_timeout 1s; location / { proxy_pass http://`+be.Addr()+`; }`).DialHTTP3(fixture.TLSAddr)
	c.Start(lbtest.HTTP3Request("GET /"))
	c.AwaitControlFrame(0x21)
}

// A connection follows reloads, and ends when one removes its listener.
func TestHTTP3ConnectionFollowsReloads(t *testing.T) {
	t.Parallel()
	b := fixture.StartH3(t, `return 200 "one $connection_requests";`)
	c := b.DialHTTP3(fixture.TLSAddr)
	fixture.CheckResponse(t, c.Do(lbtest.HTTP3Request("GET /")), "200 one 1")
	retired := fixture.Reload(t, b, h3Site(`lingering_timeout 1h; return 200 "two $connection_requests";`))
	fixture.AwaitClosed(t, "the retirement of the first generation", retired)
	fixture.CheckResponse(t, c.Do(lbtest.HTTP3Request("GET /")), "200 two 2")
	fixture.Reload(t, b, fixture.H2Site(""))
	c.AwaitGoAway()
}
