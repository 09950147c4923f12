package lb_test

import (
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/lbtest"
)

// An idle connection is checked after a second. That neither extends its timeout nor loses a request arriving at that
// moment.

func TestKeepaliveTimeoutOfSeconds(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, site("keepalive_timeout 1500ms; location / { return 200 ok; }"))
	c := b.Dial(frontAddr)
	begun := time.Now() // before the timeout starts, since the test may be delayed
	c.Do(get)
	c.ReadAll()
	if took := time.Since(begun); took < time.Second {
		t.Errorf("closed after %v", took)
	}
}

func TestRequestAfterASecond(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, site("location / { return 200 ok; }"))
	const clients = 300
	ask := func(c *lbtest.Client, at *time.Timer) {
		<-at.C
		if r := c.Do(get); r.Body != "ok" {
			t.Errorf("%v", r)
		}
	}
	var all sync.WaitGroup
	for i := range clients {
		c := b.Dial(frontAddr)
		c.Do(get)
		at := time.NewTimer(time.Second + time.Duration(i%100-50)*20*time.Microsecond)
		all.Go(func() { ask(c, at) })
	}
	all.Wait()
}

// Idle connections have no goroutine, whether or not they have sent a request.
func TestIdleConnectionsAreParked(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, site("location / { return 200 ok; }"))
	awaitParked(t, "front.(*conn).serveLoop(", func(asks bool) {
		if c := b.Dial(frontAddr); asks {
			c.Do(get)
		}
	})
}

func TestIdleHTTP2IsParked(t *testing.T) {
	t.Parallel()
	b := startH2(t, "keepalive_timeout 5s; location / { return 200 ok; }")
	var last *framer
	awaitParked(t, "front.(*http2Conn).serve(", func(asks bool) {
		if last = newFramer(t, b.Dial(frontAddr)); asks {
			last.sendHeaders(1, true, "GET /")
			last.readResponse(1)
		}
	})
	last.sendHeaders(3, true, "GET /") // wakes it
	if got := last.readResponse(3); got != "200 ok" {
		t.Error(got)
	}
	if got := last.frames(); got != "goaway NO_ERROR" {
		t.Errorf("at the end of its time: %s", got)
	}
}

// TestSilentConnectionsAreParked checks that a client that connects and sends nothing never uses a goroutine. It is not
// parallel because it counts all goroutines of the process.
func TestSilentConnectionsAreParked(t *testing.T) {
	b := lbtest.Start(t, site("location / { return 200 ok; }"))
	const clients = 400 // see awaitParked
	var last *lbtest.Client
	for range clients {
		last = b.Dial(frontAddr)
	}
	for end := time.Now().Add(time.Second / 2); time.Now().Before(end); <-time.After(10 * time.Millisecond) {
		if n := goroutinesIn(t, "front.(*conn).serveLoop("); n > clients/2 {
			t.Fatalf("%d connections have a goroutine", n)
		}
	}
	last.Do(get) // wakes it
}

// awaitParked opens connections and waits until few of them have a goroutine in the given function.
func awaitParked(t *testing.T, function string, open func(asks bool)) {
	t.Helper()
	const clients = 400 // more than other tests leave idle
	for i := range clients {
		open(i%2 == 0)
	}
	for end := time.Now().Add(lbtest.Timeout); ; <-time.After(100 * time.Millisecond) {
		serving := goroutinesIn(t, function)
		if serving < clients/2 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d connections have a goroutine", serving)
		}
	}
}

func goroutinesIn(t *testing.T, function string) int {
	t.Helper()
	var all strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&all, 2); err != nil {
		t.Fatal(err)
	}
	return strings.Count(all.String(), function)
}
