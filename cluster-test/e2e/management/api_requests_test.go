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
		LeftOut []struct{ Server, Reason string } `json:"left_out"`
	}
	repeated := id("/repeated?a=1")
	var got traced
	if err := harness.WaitFor(t.Context(), func() error { // the trace is stored after the response
		return json.Unmarshal([]byte(w.Get("/api/weir/1/requests/"+repeated)), &got)
	}); err != nil || got.ID == "" {
		t.Fatal(err)
	}
	if got.ID != repeated || got.URI != "/repeated?a=…" || got.Status != 200 || got.Upstream != "app" ||
		len(got.Attempts) != 2 || got.Attempts[0].Error != "no connection" || got.Attempts[1].Status != 200 {
		t.Errorf("%+v", got)
	}
	if len(got.LeftOut) != 2 || got.LeftOut[0].Reason != "unavail" || got.LeftOut[1].Reason != "down" {
		t.Errorf("%+v", got.LeftOut)
	}
	fine := id("/fine")
	if got := w.Get("/api/weir/1/requests/" + fine); got != "404" {
		t.Errorf("trace of a successful request: got %s, want 404", got)
	}
	tracedID := id("/fine?trace=1")
	failed := id("/bad")
	id("/bad")
	if err := harness.WaitFor(t.Context(), func() error {
		var list []traced
		err := json.Unmarshal([]byte(w.Get("/api/weir/1/requests")), &list)
		has := func(id string) bool { return slices.ContainsFunc(list, func(o traced) bool { return o.ID == id }) }
		if err == nil && (len(list) != 3 || !has(tracedID) || !has(failed) || has(repeated)) {
			err = fmt.Errorf("%+v", list)
		}
		return err
	}); err != nil {
		t.Error(err)
	}
}
