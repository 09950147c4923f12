package protocols

import (
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

// An idle connection is checked after a second. That neither extends its timeout nor loses a request arriving at that
// moment.

func TestKeepaliveTimeoutOfSeconds(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	b := lbtest.Start(t, fixture.Site("keepalive_timeout 1500ms; location / { return 200 ok; }"))
	c := b.Dial(fixture.Addr)
	begun := time.Now() // before the timeout starts, since the test may be delayed
	c.Do(fixture.Get)
	c.ReadAll()
	if took := time.Since(begun); took < time.Second {
		t.Errorf("closed after %v", took)
	}
}

func TestRequestAfterASecond(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	b := lbtest.Start(t, fixture.Site("location / { return 200 ok; }"))
	const clients = 300
	send := func(c *lbtest.Client, at *time.Timer) {
		<-at.C
		if r := c.Do(fixture.Get); r.Body != "ok" {
			t.Errorf("%v", r)
		}
	}
	var all sync.WaitGroup
	for i := range clients {
		c := b.Dial(fixture.Addr)
		c.Do(fixture.Get)
		at := time.NewTimer(time.Second + time.Duration(i%100-50)*20*time.Microsecond)
		all.Go(func() { send(c, at) })
	}
	all.Wait()
}

// Idle connections have no goroutine, whether or not they have sent a request.
func TestIdleConnectionsAreParked(t *testing.T) {
	b := lbtest.Start(t, fixture.Site("location / { return 200 ok; }"))
	awaitParked(t, "front.(*conn).serveLoop(", func(sendsRequest bool) {
		c := b.Dial(fixture.Addr)
		if sendsRequest {
			c.Do(fixture.Get)
		}
	})
}

func TestIdleHTTP2IsParked(t *testing.T) {
	testtier.Slow(t)
	b := fixture.StartH2(t, "keepalive_timeout 8s; location / { return 200 ok; }")
	var last *fixture.Framer
	awaitParked(t, "front.(*http2Conn).serve(", func(sendsRequest bool) {
		last = fixture.NewFramer(t, b.Dial(fixture.Addr))
		if sendsRequest {
			last.SendHeaders(1, true, "GET /")
			last.ReadResponse(1)
		}
	})
	last.SendHeaders(3, true, "GET /") // wakes it
	if got := last.ReadResponse(3); got != "200 ok" {
		t.Error(got)
	}
	if got := last.Frames(); got != "goaway NO_ERROR" {
		t.Errorf("at the idle timeout: got %s, want GOAWAY", got)
	}
}

// With many connections open, a quiet HTTP/2 connection is parked while its stream waits for the backend. After a GOAWAY,
// the end of that stream must resume and close it.
func TestHTTP2IsParkedWithActiveStream(t *testing.T) {
	testtier.Slow(t)
	hold := make(chan struct{})
	release := sync.OnceFunc(func() { close(hold) })
	defer release()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		<-hold
		c.Respond(200, "ok")
	})
	b := fixture.StartH2(t, "keepalive_timeout 1h; keepalive_requests 1; client_header_timeout 1h; location / { proxy_pass http://"+be.Addr()+"; }")
	var all []*fixture.Framer
	awaitParked(t, "front.(*http2Conn).serve(", func(addSilentConn bool) {
		if addSilentConn { // 600 connections count as many
			b.Dial(fixture.Addr)
		}
		f := fixture.NewFramer(t, b.Dial(fixture.Addr))
		f.SendHeaders(1, true, "GET /")
		for frame, ok := f.Next(); ok && frame.Type != http2.FrameGoAway; { // the stream has started
			frame, ok = f.Next()
		}
		all = append(all, f)
	})
	release()
	for i, f := range all {
		if got := f.Frames(); !strings.Contains(got, ":status: 200") {
			t.Fatalf("connection %d: got %s before the close", i, got)
		}
	}
}

// Input that arrives while the idle check is pending does not postpone the check forever.
func TestHTTP2IsParkedAfterLateInput(t *testing.T) {
	testtier.Slow(t)
	b := fixture.StartH2(t, "keepalive_timeout 1h; client_header_timeout 1h; location / { return 200 ok; }")
	var all []*fixture.Framer
	awaitParked(t, "front.(*http2Conn).serve(", func(bool) {
		all = append(all, fixture.NewFramer(t, b.Dial(fixture.Addr)))
		if len(all) > 100 {
			earlier := all[len(all)-101]
			earlier.SendHeaders(1, true, "GET /")
			earlier.ReadResponse(1)
		}
	})
}

// TestSilentConnectionsAreParked checks that a client that connects and sends nothing never waits in a goroutine. Goroutines
// that are about to park their connection do not count. It is not parallel because it inspects the whole process.
func TestSilentConnectionsAreParked(t *testing.T) {
	testtier.Slow(t)
	b := lbtest.Start(t, fixture.Site("location / { return 200 ok; }"))
	const clients = 400
	var last *lbtest.Client
	for range clients {
		last = b.Dial(fixture.Addr)
	}
	for end := time.Now().Add(time.Second / 2); time.Now().Before(end); <-time.After(10 * time.Millisecond) {
		if n := goroutinesIn(t, "IO wait", "front.(*conn).serveLoop("); n > clients/2 {
			t.Fatalf("%d connections wait in a goroutine", n)
		}
	}
	last.Do(fixture.Get) // wakes it
}

// awaitParked opens connections and waits until few of them have a goroutine in the given function. The test must not be
// parallel: the count covers the whole process, and a goroutine profile stops the world, which would starve other tests.
func awaitParked(t *testing.T, function string, open func(sendsRequest bool)) {
	t.Helper()
	const clients = 400
	for i := range clients {
		open(i%2 == 0)
	}
	const interval = 250 * time.Millisecond // a goroutine profile is too expensive for lbtest.Await
	tick := time.NewTicker(interval)
	for end := time.Now().Add(lbtest.Timeout); ; <-tick.C {
		serving := goroutinesIn(t, function)
		tick.Reset(interval) // let the balancer run, however long the profile took
		if serving < clients/2 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d connections have a goroutine", serving)
		}
	}
}

// goroutinesIn counts the goroutines whose stack trace, including the state in its first line, contains all the texts.
func goroutinesIn(t *testing.T, texts ...string) (n int) {
	t.Helper()
	var all strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&all, 2); err != nil {
		t.Fatal(err)
	}
	for stack := range strings.SplitSeq(all.String(), "\n\n") {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(stack, text) }) {
			n++
		}
	}
	return n
}
