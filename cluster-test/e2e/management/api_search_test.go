package management

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// serverList is the response of the API's "servers" route.
type serverList struct {
	Upstreams []struct {
		Name   string
		States map[string]int
	}
	Matched int
	Servers []struct {
		PlusID   uint64 `json:"plus_id"`
		Server   string
		Counters []struct{ Requests, Errors, Active int }
	}
}

func listServers(w *harness.Weir, query string) (list serverList) {
	w.T.Helper()
	if text := w.Get("/api/weir/2/servers?" + query); json.Unmarshal([]byte(text), &list) != nil {
		w.T.Fatalf("servers?%s: got %s", query, text)
	}
	return list
}

func TestAPIServerSearch(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream App { server 127.0.0.1:1; server 127.0.0.1:2; server 127.0.0.1:3 down; } upstream other { server 127.0.0.1:4; }
		server { listen LISTEN; location /api/ { api; } }`)
	for query, want := range map[string]string{
		"":                             "4: 3 1 2 4",
		"limit=2&offset=1":             "4: 1 2",
		"limit=0":                      "4:",
		"offset=9":                     "4:",
		"upstream=other":               "1: 4",
		"protocol=stream":              "0:",
		"search=aPP":                   "3: 3 1 2",
		"search=down":                  "1: 3",
		"search=.1:2":                  "1: 2",
		"protocol=http&upstream=other": "1: 4",
		"plus_id=1":                    "0:",
		"upstream=App&search=4":        "0:",
		fmt.Sprint("plus_id=", listServers(w, "upstream=other").Servers[0].PlusID): "1: 4",
	} {
		list := listServers(w, query)
		got := fmt.Sprint(list.Matched, ":")
		for _, s := range list.Servers {
			got += " " + strings.TrimPrefix(s.Server, "127.0.0.1:")
		}
		if got != want {
			t.Errorf("servers?%s: got %q, want %q", query, got, want)
		}
	}
	if got, want := fmt.Sprint(listServers(w, "search=none").Upstreams), "[{App map[down:1 up:2]} {other map[up:1]}]"; got != want {
		t.Errorf("got upstreams %s, want %s", got, want)
	}
	for _, query := range []string{"limit=201", "limit=x", "offset=-1"} {
		if got := w.Get("/api/weir/2/servers?" + query); got != "400" {
			t.Errorf("servers?%s: got %s, want 400", query, got)
		}
	}
}

// TestAPIServerErrors checks that a server's errors include neither 4xx responses nor successful stream sessions.
func TestAPIServerErrors(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(map[string]int{"/ok": 200, "/denied": 401, "/broken": 500}[r.URL.Path])
		_, _ = io.WriteString(w, "body")
	}))
	t.Cleanup(app.Close)
	w := harness.StartWeir(t, fmt.Sprintf(`upstream web { server %[2]s; } server { listen LISTEN; location /api/ { api; } location / { proxy_pass http://web; proxy_set_header Connection close; } } }
		stream { upstream tcp { server %[1]s; } server { listen %[2]s; proxy_pass tcp; }`, app.Listener.Addr(), harness.FreeAddress(t)))
	for _, path := range []string{"/ok", "/denied", "/broken"} {
		w.Get(path)
	}
	w.Await(func() error {
		got := fmt.Sprint(listServers(w, "upstream=web").Servers[0].Counters, listServers(w, "upstream=tcp").Servers[0].Counters)
		if want := "[{3 1 0}] [{3 0 0}]"; got != want {
			return fmt.Errorf("got requests, errors and active %s, want %s", got, want)
		}
		return nil
	})
}

func TestAPIKeyvalSearch(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `keyval_zone zone=flags:32k; keyval $arg_k $v zone=flags;
		server { listen LISTEN; location /api/ { api write=on details=on; } location /public/ { api; } }`)
	resp, err := w.HTTP.Post("http://"+w.Addr+"/api/9/http/keyvals/flags", "application/json", strings.NewReader(`{"c":"on","a":"off","b":"ON"}`))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	for path, want := range map[string]string{
		"/public/weir/2/keyvals": `[{"name":"flags","protocol":"http","type":"string","shared":false,` +
			`"timeout_ms":0,"entries":3,"used":394,"size":32768}]`,
		"/public/weir/2/keyvals/flags":                 "403",
		"/api/weir/2/keyvals/none":                     "404",
		"/api/weir/2/keyvals/flags?search=A":           `{"matched":1,"entries":[{"key":"a","value":"off"}]}`,
		"/api/weir/2/keyvals/flags?search=on&offset=1": `{"matched":2,"entries":[{"key":"c","value":"on"}]}`,
	} {
		if got := w.Get(path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}
