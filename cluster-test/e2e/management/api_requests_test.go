package management

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestAPIRequestTraces checks that the trace of a failed, retried or explicitly traced request is available by
// $request_id, and that others are not stored.
func TestAPIRequestTraces(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(app.Close)
	w := harness.StartWeir(t, `trace_requests 3 slow=1m if=$arg_trace; upstream app { zone app 64k; server 127.0.0.1:9; server `+app.Listener.Addr().String()+` backup; server 127.0.0.1:10 down; }
		server { listen LISTEN; add_header X-ID $request_id always; location / { proxy_pass http://app; } location /api/ { api; } location /fine { return 200 fine; } location /bad { return 503; } }`)
	id := func(path string) string {
		resp, err := w.HTTP.Get("http://" + w.Addr + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.Header.Get("X-ID")
	}
	type traced struct {
		ID, Method, URI, Upstream string
		Status                    int
		Attempts                  []struct {
			Server, Error string
			Status        int
		}
		Excluded []struct{ Server, Reason string }
	}
	list := func(query string) []traced {
		var response struct{ Requests []traced }
		if text := w.Get("/api/weir/2/requests?" + query); json.Unmarshal([]byte(text), &response) != nil {
			t.Fatalf("requests?%s: got %s", query, text)
		}
		return response.Requests
	}
	repeated := id("/repeated?a=1")
	w.Await(func() error { // the trace is stored after the response
		if found := list("id=" + repeated); len(found) != 1 {
			return fmt.Errorf("got %+v", found)
		}
		return nil
	})
	got := list("id=" + repeated)[0]
	if got.ID != repeated || got.URI != "/repeated?a=…" || got.Status != 200 || got.Upstream != "app" ||
		len(got.Attempts) != 2 || got.Attempts[0].Error != "no connection" || got.Attempts[1].Status != 200 {
		t.Errorf("%+v", got)
	}
	if len(got.Excluded) != 2 || got.Excluded[0].Reason != "unavail" || got.Excluded[1].Reason != "down" {
		t.Errorf("%+v", got.Excluded)
	}
	fine := id("/fine")
	if got := list("id=" + fine); len(got) != 0 {
		t.Errorf("a successful request has the trace %+v", got)
	}
	tracedID := id("/fine?trace=1")
	failed := id("/bad")
	id("/bad")
	w.Await(func() error {
		all := list("kind=failed")
		all = append(all, list("kind=configured")...)
		has := func(id string) bool { return slices.ContainsFunc(all, func(o traced) bool { return o.ID == id }) }
		if len(all) != 3 || !has(tracedID) || !has(failed) || has(repeated) {
			return fmt.Errorf("%+v", all)
		}
		return nil
	})
}
