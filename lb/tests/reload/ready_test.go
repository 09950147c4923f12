package reload

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestDelayListen checks that connections are refused until Listen, except on addresses that only serve `ready` or
// `live`.
func TestDelayListen(t *testing.T) {
	t.Parallel()
	const conf = `http {
		upstream app { server 127.0.0.1:1; }
		server { listen 127.0.0.1:81; location / { proxy_pass http://app; } location = /live { live; } }
		server { listen 127.0.0.1:82; location = /ready { ready; } location / { return 404; } }
		server { listen 127.0.0.1:83; location / { return 200 ok; } }
	}`
	b := lbtest.New(t)
	b.DelayListen()
	open := func(want map[string]bool) {
		t.Helper()
		for written, want := range want {
			conn, err := net.Dial("tcp", b.Addr(written))
			if err == nil {
				_ = conn.Close() // only the connect mattered
			}
			if err == nil != want || (err != nil && !errors.Is(err, syscall.ECONNREFUSED)) {
				t.Errorf("%s: %v", written, err)
			}
		}
	}
	for range 2 { // a reload does not change this
		fixture.Reload(t, b, conf)
		open(map[string]bool{"127.0.0.1:81": false, "127.0.0.1:82": true, "127.0.0.1:83": false})
	}
	if r := b.Readiness(); r != lb.Starting {
		t.Errorf("it is %s", r)
	}
	if err := b.Listen(); err != nil {
		t.Fatal(err)
	}
	open(map[string]bool{"127.0.0.1:81": true, "127.0.0.1:82": true, "127.0.0.1:83": true})
	if r := b.Readiness(); r != lb.Ready {
		t.Errorf("it is %s", r)
	}
	b.MustDrain()
	if r := b.Readiness(); r != lb.Draining {
		t.Errorf("it is %s", r)
	}
}

// TestProbesAreNotCounted checks that the 503 of a draining node's `ready` is not a client error.
func TestProbesAreNotCounted(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `http { server { listen 127.0.0.1:80; location /ready { ready; } location /live { live; } } }`)
	b.SetReadiness(lb.Draining)
	c := b.Dial("127.0.0.1:80")
	for _, path := range []string{"/ready", "/live", "/ready"} { // a request is counted before the next one is read
		c.Do("GET " + path + " HTTP/1.1\nHost: a\n\n")
	}
	if got := fixture.StatsText(b); got != "" {
		t.Errorf("counted:\n%s", got)
	}
}

const (
	probeAddr      = "127.0.0.1:80"
	numClientPorts = 200 // opening them takes much longer than a probe
)

func clientAddr(i int) string { return fmt.Sprint("127.0.0.1:", 1000+i) }

func configWithClientPorts() string {
	var listens strings.Builder
	for i := range numClientPorts {
		fmt.Fprintf(&listens, "listen %s;\n", clientAddr(i))
	}
	return fmt.Sprintf("http { server { listen %s; location / { ready; } } server { %s return 204; } }", probeAddr, &listens)
}

// checkReadyMeansOpen runs openPorts, and connects to all client ports as soon as a probe succeeds.
func checkReadyMeansOpen(t *testing.T, b *lbtest.Balancer, openPorts func()) {
	t.Helper()
	probe := b.Dial(probeAddr)
	var opening sync.WaitGroup
	defer opening.Wait()
	opening.Go(openPorts)
	deadline := time.Now().Add(time.Minute)
	for probe.Do("GET / HTTP/1.1\nHost: a\nConnection: close\n\n").Status != 200 {
		if time.Now().After(deadline) {
			t.Fatal("the balancer is not ready")
		}
		probe.AwaitClose()
		_ = probe.Conn.Close()
		probe = b.Dial(probeAddr)
	}
	for i := numClientPorts - 1; i >= 0; i-- {
		conn, err := net.Dial("tcp", b.Addr(clientAddr(i)))
		if err != nil {
			t.Fatalf("the balancer is ready, but: %v", err)
		}
		_ = conn.Close() // only the connect mattered
	}
}

func TestReloadOpensPortsBeforeItIsReady(t *testing.T) {
	b := lbtest.Start(t, "http { server { listen "+probeAddr+"; return 503; } }")
	cfg, err := b.Load(configWithClientPorts())
	if err != nil {
		t.Fatal(err)
	}
	prepared, err := b.Prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	checkReadyMeansOpen(t, b, func() { prepared.Start() })
}

func TestListenOpensPortsBeforeItIsReady(t *testing.T) {
	b := lbtest.New(t)
	b.DelayListen()
	fixture.Reload(t, b, configWithClientPorts())
	checkReadyMeansOpen(t, b, func() {
		if err := b.Listen(); err != nil {
			t.Error(err)
		}
	})
}

func TestEndOfDrainKeepsOtherReasonsNotToBeReady(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	for _, want := range []lb.Readiness{lb.Starting, lb.RefusedByCluster, lb.MissesUpstream, lb.Ready} {
		b.SetReadiness(want)
		b.SetDraining(true)
		b.SetDraining(false)
		if got := b.Readiness(); got != want {
			t.Errorf("the balancer is %s, want %s", got, want)
		}
	}
}

func TestListenKeepsAWithdrawal(t *testing.T) {
	t.Parallel()
	for before, want := range map[lb.Readiness]lb.Readiness{
		lb.RefusedByCluster: lb.Ready,
		lb.MissesUpstream:   lb.MissesUpstream,
		lb.Draining:         lb.Draining,
	} {
		b := lbtest.New(t)
		b.DelayListen()
		b.SetReadiness(before)
		if err := b.Listen(); err != nil || b.Readiness() != want {
			t.Errorf("the balancer was %s and is %s, want %s; error: %v", before, b.Readiness(), want, err)
		}
	}
}
