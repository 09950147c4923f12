package management

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/servers"
)

// apiResponse is a response of the API or the control socket. Its status is 0 if the request failed.
type apiResponse struct {
	status     int
	body, etag string
	stale      bool
}

// apiRequest sends a request with the given header names and values. The name "Socket" selects a Unix socket
// to connect to.
func apiRequest(t *testing.T, method, url, body string, header ...string) apiResponse {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return apiResponse{body: err.Error()}
	}
	client := http.DefaultClient
	for i := 0; i < len(header); i += 2 {
		name, value := header[i], header[i+1]
		switch name {
		case "Host":
			req.Host = value
		case "Socket":
			client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", value)
			}}}
		default:
			req.Header.Set(name, value)
		}
	}
	resp, err := client.Do(req)
	if err != nil {
		return apiResponse{body: err.Error()}
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return apiResponse{body: err.Error()}
	}
	return apiResponse{resp.StatusCode, string(text), resp.Header.Get("ETag"), resp.Header.Get(admin.HeaderStale) != ""}
}

type apiServer struct {
	ID     uint64
	Weight int
}

func (r apiResponse) server() (s apiServer) {
	_ = json.Unmarshal([]byte(r.body), &s) // the caller checks the fields
	return s
}

// incrementConcurrently has two clients per node repeat a conditional increment, and returns how many succeeded.
func incrementConcurrently(c *harness.Cluster, increment func(n *harness.Node) apiResponse) int {
	var succeeded atomic.Int64
	var clients sync.WaitGroup
	for i := range 2 * len(c.Nodes) {
		clients.Go(func() {
			for range 40 {
				switch r := increment(c.Nodes[i%len(c.Nodes)]); r.status {
				case 200, 204:
					succeeded.Add(1)
				case 412:
				default:
					c.T.Errorf("increment: %+v", r)
					return
				}
			}
		})
	}
	clients.Wait()
	if succeeded.Load() == 0 {
		c.T.Error("no increment succeeded")
	}
	return int(succeeded.Load())
}

func serversURL(n *harness.Node) string {
	return "http://" + n.Addr + "/api/9/http/upstreams/app/servers/"
}
func keyvalURL(n *harness.Node) string { return "http://" + n.Addr + "/api/9/http/keyvals/flags" }

func controlRequest(n *harness.Node, method, path, body string, header ...string) apiResponse {
	return apiRequest(n.Cluster.T, method, "http://control/v2/"+path, body, append(header, "Socket", control.SocketPath(n.Path("data")))...)
}

// TestAPILinearizable checks reads and conditional writes through different nodes of one cluster.
func TestAPILinearizable(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf(`upstream app { zone app 64k; server 127.0.0.1:9; } keyval_zone zone=flags:1m timeout=1h sync;
			server { listen %s; location /api/ { api write=on; } }`, n.Addr)
		n.WriteConf()
	}
	c.Start()
	first := c.Nodes[0]
	c.Await("the first key", func() error { // refused until all nodes have announced their version
		if r := apiRequest(t, "POST", keyvalURL(first), `{"n":"0"}`); r.status != 201 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	readsFollowWrites(t, c)
	noLostServerUpdate(t, c)
	noLostKeyvalUpdate(t, c)

	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	c.Await("reads that are marked stale", func() error {
		for _, r := range []apiResponse{
			apiRequest(t, "GET", serversURL(first), ""),
			apiRequest(t, "GET", keyvalURL(first)+"?key=n", ""),
			controlRequest(first, "GET", "upstreams/app", ""),
		} {
			if r.status != 200 {
				t.Fatalf("a read without a quorum: %+v", r)
			} else if !r.stale {
				return fmt.Errorf("%+v", r)
			}
		}
		return nil
	})
	if r := apiRequest(t, "DELETE", serversURL(first)+"1", ""); r.status != 503 {
		t.Errorf("without a quorum a node cannot know that a server does not exist: %+v", r)
	}
}

func readsFollowWrites(t *testing.T, c *harness.Cluster) {
	expect := func(r apiResponse, status int, text string) apiResponse {
		t.Helper()
		if r.status != status || !strings.Contains(r.body, text) {
			t.Fatalf("got %+v, want %d %s", r, status, text)
		}
		return r
	}
	for i := range 30 {
		a := c.Nodes[i%3]
		b := c.Nodes[(i+1)%3]
		d := c.Nodes[(i+2)%3]
		id := fmt.Sprint(expect(apiRequest(t, "POST", serversURL(a), `{"server":"127.0.0.1:10"}`), 201, "").server().ID)
		expect(apiRequest(t, "PATCH", serversURL(b)+id, `{"weight":7}`), 200, `"weight":7`)
		expect(controlRequest(d, "GET", "upstreams/app", ""), 200, `"weight":7`)
		expect(apiRequest(t, "DELETE", serversURL(d)+id, ""), 200, "")
		expect(apiRequest(t, "GET", serversURL(a)+id, ""), 404, "")

		expect(apiRequest(t, "POST", keyvalURL(a), `{"k":"v"}`), 201, "")
		expect(apiRequest(t, "PATCH", keyvalURL(b), `{"k":{"expire":600000}}`), 204, "")
		expect(apiRequest(t, "GET", keyvalURL(d)+"?key=k", ""), 200, `{"k":"v"}`)
		expect(apiRequest(t, "PATCH", keyvalURL(d), `{"k":null}`), 204, "")
		expect(apiRequest(t, "GET", keyvalURL(a)+"?key=k", ""), 404, "")
	}
}

func noLostServerUpdate(t *testing.T, c *harness.Cluster) {
	var list []apiServer
	if err := json.Unmarshal([]byte(apiRequest(t, "GET", serversURL(c.Nodes[0]), "").body), &list); err != nil {
		t.Fatal(err)
	}
	id := fmt.Sprint(list[0].ID)
	var chained atomic.Int64
	count := incrementConcurrently(c, func(n *harness.Node) apiResponse {
		next := func(r apiResponse) apiResponse {
			return apiRequest(t, "PATCH", serversURL(n)+id, fmt.Sprintf(`{"weight":%d}`, r.server().Weight+1), "If-Match", r.etag)
		}
		r := next(apiRequest(t, "GET", serversURL(n)+id, ""))
		if r.status == 200 && next(r).status == 200 { // a write's response also has a matching body and ETag
			chained.Add(1)
		}
		return r
	})
	count += incrementConcurrently(c, func(n *harness.Node) apiResponse {
		var u servers.Upstream
		r := controlRequest(n, "GET", "upstreams/app", "")
		if json.Unmarshal([]byte(r.body), &u) != nil || len(u.Servers) != 1 || u.Servers[0].Weight == nil {
			return apiResponse{body: r.body}
		}
		return controlRequest(n, "PATCH", "upstreams/app/servers/127.0.0.1:9", fmt.Sprintf(`{"weight":%d}`, *u.Servers[0].Weight+1), "If-Match", r.etag)
	})
	if got, want := apiRequest(t, "GET", serversURL(c.Nodes[0])+id, "").server().Weight, 1+count+int(chained.Load()); got != want {
		t.Errorf("the weight is %d, want %d", got, want)
	}
	if r := apiRequest(t, "PATCH", serversURL(c.Nodes[0])+id, `{}`, "If-Match", `"other"`); r.status != 412 {
		t.Errorf("an empty PATCH ignores If-Match: %+v", r)
	}
}

func noLostKeyvalUpdate(t *testing.T, c *harness.Cluster) {
	read := func(n *harness.Node) (value int, etag string) {
		r := apiRequest(t, "GET", keyvalURL(n)+"?key=n", "")
		if _, err := fmt.Sscanf(r.body, `{"n":"%d"}`, &value); err != nil {
			t.Errorf("%+v: %v", r, err)
		}
		return value, r.etag
	}
	count := incrementConcurrently(c, func(n *harness.Node) apiResponse {
		apiRequest(t, "PATCH", keyvalURL(n), `{"n":{"expire":600000}}`) // must not write an old value back
		value, etag := read(n)
		return apiRequest(t, "PATCH", keyvalURL(n), fmt.Sprintf(`{"n":"%d"}`, value+1), "If-Match", etag)
	})
	if got, _ := read(c.Nodes[0]); got != count {
		t.Errorf("%d increments added %d", count, got)
	}
}
