package management

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// sendConcurrently sends n concurrent requests and counts the responses by status.
func sendConcurrently(w *harness.Weir, n int, method, path, ifMatch string, body func(int) string) map[int]int {
	w.T.Helper()
	var mu sync.Mutex
	var all sync.WaitGroup
	got := map[int]int{}
	for i := range n {
		all.Go(func() {
			status := w.ServersRequest(method, path, body(i), ifMatch, nil).StatusCode
			mu.Lock()
			defer mu.Unlock()
			got[status]++
		})
	}
	all.Wait()
	return got
}

// TestAPIConcurrentWrites checks that of 100 conflicting writes, identical or with the same ETag, one succeeds and the
// others are rejected.
func TestAPIConcurrentWrites(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9; `+
		`server 127.0.0.1:10 route=ten; } server { listen LISTEN; location /api/ { api write=on; } }`)
	type server struct {
		ID     uint64
		Server string
		Weight int
	}
	if got := sendConcurrently(w, 100, "POST", "/", "", func(int) string { return `{"server":"127.0.0.1:11"}` }); got[201] != 1 || got[409] != 99 {
		t.Errorf("100 concurrent POSTs of one server: got %v, want one 201 and 99 409s", got)
	}
	var list []server
	first := w.ServersRequest("GET", "", "", "", &list).Header.Get("ETag")
	path := fmt.Sprintf("/%d/", list[2].ID)
	weight := func(i int) string { return fmt.Sprintf(`{"weight":%d}`, i+2) }
	if got := sendConcurrently(w, 100, "PATCH", path, first, weight); got[200] != 1 || got[412] != 99 {
		t.Errorf("100 concurrent PATCHes with one ETag: got %v, want one 200 and 99 412s", got)
	}
	if got := sendConcurrently(w, 100, "PATCH", path, "", weight); got[200] != 100 {
		t.Errorf("100 concurrent PATCHes without If-Match: got %v, want all 200", got)
	}
	second := w.ServersRequest("GET", path, "", "*", nil).Header.Get("ETag")
	for _, r := range []struct{ method, path, body string }{
		{"DELETE", path, ""}, {"PATCH", path, `{"weight":1}`}, {"PATCH", path, `{}`}, {"POST", "", `{"server":"127.0.0.1:15"}`},
	} {
		if got := w.ServersRequest(r.method, r.path, r.body, first, nil); got.StatusCode != 412 || got.Header.Get("ETag") != second {
			t.Errorf("%v with a stale ETag: got %s and ETag %s, want 412 and %s", r, got.Status, got.Header.Get("ETag"), second)
		}
	}
	got := w.ServersRequest("PATCH", path, `{"weight":1}`, `"other", `+second, nil)
	if got.StatusCode != 200 || got.Header.Get("ETag") == second || got.Header.Get("ETag") == "" {
		t.Errorf("write with the current ETag: %s, ETag %s after %s; want 200 and a new ETag", got.Status, got.Header.Get("ETag"), second)
	}

	for i, want := range []string{"127.0.0.1:12", "127.0.0.1:13", "127.0.0.1:14"} { // a configured server, one with a route, and one added by the API
		var moved server
		resp := w.ServersRequest("PATCH", fmt.Sprintf("/%d", list[i].ID), fmt.Sprintf(`{"server":%q,"weight":3}`, want), "", &moved)
		if resp.StatusCode != 200 || moved.Server != want || moved.Weight != 3 {
			t.Errorf("%s: %s %+v", want, resp.Status, moved)
		}
		if same := moved.ID == list[i].ID; same != (i == 1) {
			t.Errorf("%s has the id of %s: %v", want, list[i].Server, same)
		}
	}
	w.ServersRequest("GET", "", "", "", &list)
	slices.SortFunc(list, func(a, b server) int { return strings.Compare(a.Server, b.Server) })
	if len(list) != 3 || list[0].Server != "127.0.0.1:12" || list[1].Server != "127.0.0.1:13" || list[2].Server != "127.0.0.1:14" {
		t.Errorf("%+v", list)
	}
	for _, bad := range []string{`{"server":"127.0.0.1:14"}`, `{"server":"127.0.0.1:99999"}`, `{"server":""}`, `{"server":"app.example:80"}`} {
		if resp := w.ServersRequest("PATCH", fmt.Sprintf("/%d", list[0].ID), bad, "", nil); resp.StatusCode/100 != 4 {
			t.Errorf("%s: %s", bad, resp.Status)
		}
	}
}

// TestAPIAcceptsExplicitDefaults checks that a server object can be written back as it was read, with any balancing
// method.
func TestAPIAcceptsExplicitDefaults(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `resolver 127.0.0.1:9; upstream app { zone app 64k; hash $uri; server 127.0.0.1:9; server 127.0.0.1:10 route=ten; }
		server { listen LISTEN; location /api/ { api write=on; } } }
		stream { upstream app { zone db 64k; hash $remote_addr; server 127.0.0.1:9; }`)
	const defaults = `"weight":1,"max_conns":0,"max_fails":1,"fail_timeout":"10s","slow_start":"0s",` +
		`"route":"","service":"","backup":false,"down":false,"drain":false}`
	send := func(method, url, body string, want int) (object map[string]any) {
		t.Helper()
		r := apiRequest(t, method, url, body)
		if r.status != want || json.Unmarshal([]byte(r.body), &object) != nil {
			t.Fatalf("%s %s %s: %+v", method, url, body, r)
		}
		return object
	}
	for _, block := range []string{"http", "stream"} {
		servers := "http://" + w.Addr + "/api/9/" + block + "/upstreams/app/servers/"
		send("POST", servers, `{"server":"127.0.0.1:11",`+defaults, 201)
		var list []json.RawMessage
		if err := json.Unmarshal([]byte(apiRequest(t, "GET", servers, "").body), &list); err != nil {
			t.Fatal(err)
		}
		for _, object := range list {
			var s struct{ ID uint64 }
			if err := json.Unmarshal(object, &s); err != nil {
				t.Fatal(err)
			}
			if r := apiRequest(t, "PATCH", fmt.Sprint(servers, s.ID), string(object)); r.status != 200 || r.body != string(object) {
				t.Errorf("%s sent back: %+v", object, r)
			}
			got := send("PATCH", fmt.Sprint(servers, s.ID), "{"+defaults, 200)
			if got["route"] != "" && block == "http" {
				t.Errorf("the route was not removed: %v", got)
			}
			send("PATCH", fmt.Sprintf("%s%.0f", servers, got["id"]), `{"weight":2}`, 200) // by the ID derived from the route
		}
		send("POST", servers, `{"server":"127.0.0.1:12","slow_start":"5s"}`, 400)
		send("POST", servers, `{"server":"127.0.0.1:12","backup":true}`, 400)
	}
	servers := "http://" + w.Addr + "/api/9/http/upstreams/app/servers/"
	if got := send("POST", servers, `{"server":"app.example","service":"http"}`, 201); got["service"] != "http" {
		t.Errorf("a service: %v", got)
	}
	if got := send("POST", servers, `{"server":"127.0.0.1:13","route":"true"}`, 201); got["route"] != "true" {
		t.Errorf("a route that looks like a boolean: %v", got)
	}
}

// TestAPIAddressChangeKeepsConcurrentEdit changes the address and the weight of a server at the same time.
func TestAPIAddressChangeKeepsConcurrentEdit(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9 route=a; } server { listen LISTEN; location /api/ { api write=on; } }`)
	var list []apiServer
	w.ServersRequest("GET", "", "", "", &list)
	path := fmt.Sprint("/", list[0].ID)
	for round := 2; round < 200; round++ {
		bodies := []string{fmt.Sprintf(`{"server":"127.0.0.1:%d"}`, 10+round), fmt.Sprintf(`{"weight":%d}`, round)}
		statuses := sendConcurrently(w, 2, "PATCH", path, "", func(i int) string { return bodies[i] })
		var got apiServer
		w.ServersRequest("GET", path, "", "", &got)
		if statuses[200] != 2 || got.Weight != round {
			t.Fatalf("round %d: statuses %v, weight %d", round, statuses, got.Weight)
		}
	}
}

// TestAPIUnwritableStateFile checks that a change which would be lost at the next restart is refused and has no effect.
func TestAPIUnwritableStateFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w := harness.StartWeir(t, `upstream app { zone app 64k; state `+dir+`/app; } keyval_zone zone=flags:64k state=`+dir+`/flags;
		server { listen LISTEN; location /api/ { api write=on; } }`)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/api/9/http/upstreams/app/servers", "/api/9/http/keyvals/flags"} {
		r := apiRequest(t, "POST", "http://"+w.Addr+path, `{"server":"127.0.0.1:9"}`)
		if after := w.Get(path); r.status != 500 || !strings.Contains(r.body, dir) || strings.Contains(after, "127.0.0.1") {
			t.Errorf("%s: %+v, then %s", path, r, after)
		}
	}
}
