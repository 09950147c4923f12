package upstreams

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/upstream"
)

// startClosingBackend returns the address of a backend that responds with its name, and a channel that reports closed connections.
func startClosingBackend(t *testing.T, name string) (addr string, closed <-chan struct{}) {
	events := make(chan struct{}, 100)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) }))
	server.Config.Protocols = &http.Protocols{}
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateClosed {
			events <- struct{}{}
		}
	}
	server.Start()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), events
}

func appConf(upstreamLines, locationLines string) string {
	return fmt.Sprintf("http { upstream app { %s } server { listen 127.0.0.1:80; location / { proxy_pass http://app; %s } } }", upstreamLines, locationLines)
}

func reloadApp(t *testing.T, b *lbtest.Balancer, conf string) {
	t.Helper()
	if _, err := b.Reload(conf); err != nil {
		t.Fatal(err)
	}
}

func TestIdleConnsCloseWhenServerGetsNoTraffic(t *testing.T) {
	t.Parallel()
	closedByCase := map[string]<-chan struct{}{}
	for _, version := range []string{"proxy_http_version 1.1;", "proxy_http_version 2;"} {
		for _, state := range []string{"down", "drain", "unhealthy"} {
			addr, closed := startClosingBackend(t, "a")
			closedByCase[state+", "+version] = closed
			b := lbtest.Start(t, appConf("server "+addr+";", version))
			if body := b.Get("127.0.0.1:80", "/").Body; body != "a" || len(closed) > 0 {
				t.Fatalf("got %q, and %d closed connections", body, len(closed))
			}
			if state == "unhealthy" {
				b.Upstream("app").SetHealth(upstream.HealthUpdate{Peer: b.PeersOf("app")[0].PeerID(), Health: upstream.HealthUnhealthy})
			} else {
				reloadApp(t, b, appConf("server "+addr+" "+state+";", version))
			}
		}
	}
	for name, closed := range closedByCase {
		select {
		case <-closed:
		case <-time.After(20 * time.Second):
			t.Fatalf("%s the connection stays open", name)
		}
	}
}

// getWithCookie returns the backend that serves a sticky cookie, and the cookie of the response.
func getWithCookie(b *lbtest.Balancer, cookie string) (backend, newCookie string) {
	response := b.Dial("127.0.0.1:80").Do("GET / HTTP/1.1\nHost: a\nCookie: " + cookie + "\n\n")
	newCookie, _, _ = strings.Cut(response.Header("Set-Cookie"), ";")
	return response.Body, newCookie
}

func TestDrainingStickyServerKeepsIdleConns(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := lbtest.Start(t, appConf("server "+backend.Addr()+" drain route=a; sticky route $arg_r;", ""))
	client := b.Dial("127.0.0.1:80")
	for range 2 {
		client.Do("GET /?r=a HTTP/1.1\nHost: a\n\n")
	}
	if len(backend.Calls()) != 2 || backend.Conns() != 1 {
		t.Errorf("%d requests on %d connections", len(backend.Calls()), backend.Conns())
	}
}

func TestStickyBackupOffReturnsClientsToPrimary(t *testing.T) {
	t.Parallel()
	primary, _ := startClosingBackend(t, "primary")
	first, _ := startClosingBackend(t, "first backup")
	second, _ := startClosingBackend(t, "second backup")
	for value, want := range map[string]string{"on": "first backup", "off": "primary"} {
		rest := fmt.Sprintf("; server %s backup; server %s backup; sticky cookie id path=/; sticky_backup %s;", first, second, value)
		b := lbtest.Start(t, appConf("server "+primary+" down"+rest, ""))
		_, cookie := getWithCookie(b, "a=b")
		if got, _ := getWithCookie(b, cookie); got != "first backup" {
			t.Errorf("sticky_backup %s: the client has moved to the %s during the outage", value, got)
		}
		reloadApp(t, b, appConf("server "+primary+rest, ""))
		if got, _ := getWithCookie(b, cookie); got != want {
			t.Errorf("sticky_backup %s: the client is on the %s, want the %s", value, got, want)
		}
	}
}

func TestPlainCookiesAreAcceptedOnlyDuringTransition(t *testing.T) {
	t.Parallel()
	draining, _ := startClosingBackend(t, "own")
	other, _ := startClosingBackend(t, "other")
	keys, err := sticky.NewKeyRing([]sticky.Key{{State: sticky.KeyActive}})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		directive string
		remaining time.Duration
		issue     bool
		want      string
	}{
		{remaining: time.Hour, issue: true, want: "own"},
		{remaining: time.Hour, want: "own"},
		{remaining: -time.Minute, want: "other"},
		{remaining: time.Hour, directive: "sticky_accept off;", want: "other"},
	} {
		b := lbtest.Start(t, appConf(fmt.Sprintf("server %s route=a drain; server %s; sticky cookie id path=/; %s", draining, other, c.directive), ""))
		b.SetStickyKeys(keys)
		b.SetPlainStickyCookies(map[config.UpstreamKey]time.Time{"app": time.Now().Add(c.remaining)}, c.issue)
		if got, cookie := getWithCookie(b, "id=a"); got != c.want || (cookie == "id=a") != c.issue {
			t.Errorf("%+v: got the server %q and the cookie %q", c, got, cookie)
		}
	}
}
