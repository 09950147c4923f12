package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/members"
)

// fakeServers are servers in memory. A server's host name selects its behavior; see ServeHTTP.
type fakeServers struct {
	conns  chan net.Conn
	closed chan struct{}

	mu         sync.Mutex
	received   []string // the host of each request for the operation
	requestIDs []string
}

func (f *fakeServers) Accept() (net.Conn, error) {
	select {
	case c := <-f.conns:
		return c, nil
	case <-f.closed:
		return nil, net.ErrClosed
	}
}

func (f *fakeServers) Close() error   { return nil }
func (f *fakeServers) Addr() net.Addr { return &net.TCPAddr{} }

// count returns how many requests for the operation a host has received.
func (f *fakeServers) count(host string) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, h := range f.received {
		if h == host {
			n++
		}
	}
	return n
}

func (f *fakeServers) dial(_ context.Context, _, address string) (net.Conn, error) {
	host, _, _ := strings.Cut(address, ":")
	if host == "down" || (host == "dies" && f.count(host) > 0) {
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	f.conns <- server
	return client, nil
}

func (f *fakeServers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	isOperation := strings.HasSuffix(r.URL.Path, "/operation")
	if isOperation {
		f.mu.Lock()
		f.received = append(f.received, r.Host)
		f.requestIDs = append(f.requestIDs, r.Header.Get(admin.HeaderRequestID))
		f.mu.Unlock()
	}
	fail := func(code admin.ErrorCode) {
		(&admin.Request{Request: r}).Respond(w, nil, admin.Errorf(code, "%s on %s", code, r.Host))
	}
	self := members.Member{Node: admin.Node{NodeName: admin.NodeName{ID: "1"}, Self: true, Capabilities: capability.All}}
	switch host := r.Host; {
	case host == "frozen", host == "freezes" && f.count(host) > 0:
		<-f.closed
		return
	case host == "starting":
		fail(admin.NotReady)
		return
	case host == "revoked":
		fail(admin.Unauthorized)
		return
	case strings.HasPrefix(host, "impaired"):
		self.Capabilities = capability.Member
	case host == "foreign":
		self.ID = "2"
	}
	if !isOperation {
		_ = json.NewEncoder(w).Encode([]members.Member{self})
		return
	}
	switch host := r.Host; {
	case host == "dies", host == "restarts" && f.count(host) == 1:
		panic(http.ErrAbortHandler)
	case host == "gateway":
		w.WriteHeader(http.StatusBadGateway)
	case strings.HasSuffix(host, "cutoff"):
		fail(admin.NoQuorum)
	case host == "unsure":
		fail(admin.OutcomeUnknown)
	case host == "conflict":
		fail(admin.Conflict)
	default:
		if host == "slow" {
			<-time.After(time.Minute)
		}
		if strings.HasSuffix(host, "stale") {
			w.Header().Set(admin.HeaderStale, "true")
		}
		fmt.Fprintf(w, "%q", host)
	}
}

// withServers runs a test in fake time, with a client of the servers that hosts names.
func withServers(t *testing.T, hosts string, test func(*testing.T, *Client, *fakeServers)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServers{conns: make(chan net.Conn), closed: make(chan struct{})}
		server := &http.Server{Handler: f}
		go func() { _ = server.Serve(f) }()
		defer server.Close()
		defer close(f.closed)
		remote, err := NewRemote(RemoteOptions{URLs: strings.Fields("http://" + strings.ReplaceAll(hosts, " ", " http://"))})
		if err != nil {
			t.Fatal(err)
		}
		defer remote.Close()
		remote.transport.DialContext = f.dial
		test(t, &Client{Remote: remote}, f)
	})
}

// callOperation returns the host that has served an operation, or the class of the error.
func callOperation(ctx context.Context, c *Client, mode admin.Mode) string {
	method := http.MethodPost
	if mode == admin.ReadReplicated {
		method = http.MethodGet
	}
	host, err := admin.Endpoint[admin.None, string]{Method: method, Path: "/operation", Mode: mode}.Call(ctx, c, nil)
	switch {
	case errors.As(err, new(*UnreachableError)):
		return "Unreachable"
	case err != nil:
		return string(admin.CodeOf(err))
	}
	return host
}

func TestRemoteFailover(t *testing.T) {
	t.Parallel()
	const read = admin.ReadReplicated
	for _, test := range []struct {
		hosts    string
		mode     admin.Mode
		want     string
		received string // by whom, without repetitions
		seconds  time.Duration
	}{
		{"a b", admin.Write, "a", "a", 0},
		{"down starting impaired revoked a", admin.Write, "a", "a", 0},
		{"frozen a", admin.Write, "a", "a", 1},
		{"frozen", admin.Write, "Unreachable", "", 10},
		{"down frozen", read, "Unreachable", "", 10},
		{"starting impaired frozen", read, "impaired", "impaired", 3},
		{"revoked down", admin.Write, "Unauthorized", "revoked", 0},
		{"starting", admin.Write, "NotReady", "starting", 17},
		{"slow a", admin.Write, "slow", "slow", 60},
		{"conflict a", admin.Write, "Conflict", "conflict", 0},

		{"cutoff a", admin.Write, "a", "cutoff a", 0},
		{"impairedcutoff impaired", admin.Write, "NoQuorum", "impairedcutoff", 0},
		{"stale a", read, "a", "stale a", 0},
		{"stale frozen", read, "stale", "stale", 3},
		{"stale cutoff", read, "stale", "stale cutoff", 0},

		{"dies a", admin.Write, "a", "dies a", 0},
		{"freezes a", admin.Write, "a", "freezes a", 4},
		{"freezes a", read, "a", "freezes a", 4},
		{"unsure a", admin.Write, "a", "unsure a", 0},
		{"gateway a", admin.Write, "a", "gateway a", 0},
		{"restarts", admin.Write, "restarts", "restarts", 1},
		{"dies", admin.Write, "OutcomeUnknown", "dies", 17},
		{"dies cutoff", admin.Write, "OutcomeUnknown", "dies cutoff", 17},
		{"dies revoked", admin.Write, "OutcomeUnknown", "dies revoked", 0},
		{"dies foreign", admin.Write, "OutcomeUnknown", "dies", 17},
		{"dies", read, "Unreachable", "dies", 1},

		{"down a", admin.Command, "a", "a", 0},
		{"dies a", admin.Command, "OutcomeUnknown", "dies", 0},
		{"unsure a", admin.Command, "OutcomeUnknown", "unsure", 0},
	} {
		withServers(t, test.hosts, func(t *testing.T, c *Client, f *fakeServers) {
			start := time.Now()
			got := callOperation(t.Context(), c, test.mode)
			synctest.Wait()
			received := strings.Join(slices.Compact(f.received), " ")
			if got != test.want || received != test.received || time.Since(start) > test.seconds*time.Second {
				t.Errorf("%+v: got %s after %s; received by %q", test, got, time.Since(start), received)
			}
			if ids := slices.Compact(f.requestIDs); len(ids) > 1 {
				t.Errorf("%+v: request IDs %q", test, ids)
			}
		})
	}
}

func TestRemoteStaysWithServerThatWorks(t *testing.T) {
	t.Parallel()
	for hosts, want := range map[string]string{"frozen a": "a", "freezes a": "a", "stale a": "a", "stale frozen": "stale"} {
		withServers(t, hosts, func(t *testing.T, c *Client, _ *fakeServers) {
			var warnings []string
			c.Remote.OnFailover = func(text string) { warnings = append(warnings, text) }
			callOperation(t.Context(), c, admin.ReadReplicated)
			start := time.Now()
			if got := callOperation(t.Context(), c, admin.ReadReplicated); got != want || time.Since(start) > 0 {
				t.Errorf("%s: the second request went to %s, after %s", hosts, got, time.Since(start))
			}
			if want == "a" && (len(warnings) != 1 || !strings.HasSuffix(warnings[0], "; using http://a")) {
				t.Errorf("%s: warnings %q", hosts, warnings)
			}
		})
	}
}

func TestRemoteSingleAttempt(t *testing.T) {
	t.Parallel()
	withServers(t, "restarts", func(t *testing.T, c *Client, f *fakeServers) {
		c.Remote.SingleAttempt = true
		if got := callOperation(t.Context(), c, admin.Write); got != "OutcomeUnknown" || f.count("restarts") != 1 {
			t.Errorf("got %s after %d requests", got, f.count("restarts"))
		}
	})
}

func TestRemoteExplainsForeignResponses(t *testing.T) {
	t.Parallel()
	const token = "weir_0123456789"
	for _, test := range []struct {
		status     int
		body, want string
	}{
		{200, "<html>" + token, "not from weir's API"},
		{200, `{"ok":true}`, "not from weir's API"},
		{200, `[]`, "not from weir's API"},
		{404, "<html>\x1b[2J" + token, "HTTP status 404 Not Found: the response is not from weir's API"},
		{401, "<html>", "auth_basic"},
		{403, "<html>", `"deny"`},
		{413, "<html>", "client_max_body_size"},
		{502, "<html>", "from a proxy"},
		{307, "", `to "/login?[token]"; weir follows no redirects`},
		{404, `{"error":{"status":404,"text":"unknown version","code":"UnknownVersion"},"href":"https://nginx.org/"}`, "older version"},
		{400, `{"error":{"code":"BadRequest","text":"got ` + token + `"}}`, "got [token]"},
	} {
		url := serveOnLoopback(t, nil, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/login?"+token)
			w.WriteHeader(test.status)
			_, _ = io.WriteString(w, test.body)
		})
		err := listNodes(t, RemoteOptions{URLs: []string{url}, Token: token})
		if text := fmt.Sprint(err); !strings.Contains(text, test.want) || strings.Contains(text, token) || strings.Contains(text, "<html") {
			t.Errorf("%d %q: got %q, want %q", test.status, test.body, text, test.want)
		}
	}
}
