package discovery

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/tick"
)

// registryFixture watches services on an HTTP server that it reaches through pipes, so that time can be fake.
type registryFixture struct {
	t     *testing.T
	conns chan net.Conn
	dials atomic.Int64
	// redialDelay is the time that each connection but the first takes to open.
	redialDelay time.Duration
	server      *http.Server
	provider    *config.DiscoveryProvider
	registries  *Registries

	mu       sync.Mutex
	files    map[string]string
	requests []string
	updates  map[string][]WatchUpdate // by service
}

func (f *registryFixture) Accept() (net.Conn, error) {
	select {
	case c := <-f.conns:
		return c, nil
	case <-f.t.Context().Done():
		return nil, net.ErrClosed
	}
}
func (f *registryFixture) Close() error   { return nil }
func (f *registryFixture) Addr() net.Addr { return &net.UnixAddr{} }

func (f *registryFixture) setFile(name, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.files[name] = text
}

func (f *registryFixture) readFile(name string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if text, ok := f.files[name]; ok {
		return []byte(text), nil
	}
	return nil, fs.ErrNotExist
}

// newRegistryFixture starts the server. It must be called in a synctest bubble.
func newRegistryFixture(t *testing.T, kind config.ProviderKind, h http.Handler) *registryFixture {
	f := &registryFixture{
		t:       t,
		conns:   make(chan net.Conn),
		files:   map[string]string{"token": "\ufefffirst\r\n", "namespace": "shop"},
		updates: map[string][]WatchUpdate{},
		provider: &config.DiscoveryProvider{
			Kind: kind, Address: "registry.test:80", Timeout: 10 * time.Second, TokenFile: "token", NamespaceFile: "namespace", LocalityMeta: "zone",
		},
	}
	f.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		f.requests = append(f.requests, r.Host+r.RequestURI)
		f.mu.Unlock()
		h.ServeHTTP(w, r)
	})}
	go f.server.Serve(f) //nolint:errcheck // it ends with the test
	t.Cleanup(func() { f.server.Close() })
	f.registries = &Registries{ReadFile: f.readFile, Resolver: New(), dial: func(context.Context, string, string) (net.Conn, error) {
		if f.dials.Add(1) > 1 && f.redialDelay > 0 {
			tick.Sleep(t.Context(), f.redialDelay)
		}
		client, server := net.Pipe()
		select {
		case f.conns <- server:
			return client, nil
		case <-t.Context().Done():
			return nil, net.ErrClosed
		}
	}}
	f.registries.lookupNetIP = f.lookupHost
	return f
}

// lookupHost replaces the system resolver. A file with the name of a host holds its addresses, or "fail".
func (f *registryFixture) lookupHost(_ context.Context, _, host string) (addrs []netip.Addr, err error) {
	text, err := f.readFile(host)
	if err != nil || string(text) == "fail" {
		return nil, &net.DNSError{IsNotFound: err != nil}
	}
	for addr := range strings.FieldsSeq(string(text)) {
		addrs = append(addrs, netip.MustParseAddr(addr))
	}
	return addrs, nil
}

// watch starts a watch of the service q.Host.
func (f *registryFixture) watch(q config.Query) {
	q.Discovery.Provider = string(f.provider.Kind)
	q.Provider = f.provider
	f.t.Cleanup(f.registries.Watch(q, func(u WatchUpdate) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.updates[q.Host] = append(f.updates[q.Host], u)
	}))
}

func serviceQuery(name string) config.Query {
	return config.Query{Question: config.Question{Host: name}}
}

// watchRegistry starts a watch of the service "web". It must be called in a synctest bubble.
func watchRegistry(t *testing.T, kind config.ProviderKind, selector config.ServiceSelector, h http.Handler) *registryFixture {
	f := newRegistryFixture(t, kind, h)
	f.watch(config.Query{Question: config.Question{Host: "web", Discovery: selector}})
	return f
}

// after advances the fake time, and returns the updates of "web" and all requests so far.
func (f *registryFixture) after(d time.Duration) ([]WatchUpdate, []string) {
	time.Sleep(d) // simulated time
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.updates["web"]), slices.Clone(f.requests)
}

// expect checks the last update after d. wantErr is a part of its error, or empty.
func (f *registryFixture) expect(d time.Duration, want, wantErr string) {
	f.t.Helper()
	f.after(d)
	f.expectService("web", want, wantErr)
}

func (f *registryFixture) expectService(name, want, wantErr string) {
	f.t.Helper()
	f.mu.Lock()
	updates := f.updates[name]
	f.mu.Unlock()
	if len(updates) == 0 {
		f.t.Fatal("no update of", name)
	}
	u := updates[len(updates)-1]
	var list []string
	for _, r := range u.Records {
		text := netip.AddrPortFrom(r.Addrs[0], r.Port).String()
		if r.Weight != 1 {
			text += fmt.Sprint("*", r.Weight)
		}
		if r.Locality != "" {
			text += "@" + r.Locality
		}
		if r.Terminating {
			text += "!"
		}
		list = append(list, text)
	}
	got := strings.Join(list, " ")
	if !u.IsResolved() {
		got = "unknown"
	}
	if got != want || (u.Err == nil) != (wantErr == "") || (u.Failure == NoFailure) != (wantErr == "") ||
		(u.Err != nil && !strings.Contains(u.Err.Error(), wantErr)) {
		f.t.Fatalf("%s: got %q with failure %d, %v; want %q with error %q", name, got, u.Failure, u.Err, want, wantErr)
	}
}

func endpointAt(addr string) registry.Endpoint {
	return registry.Endpoint{Addr: netip.MustParseAddrPort(addr)}
}

func forBothRegistries(t *testing.T, name string, test func(t *testing.T, kind config.ProviderKind)) {
	for _, kind := range []config.ProviderKind{config.Consul, config.Kubernetes} {
		t.Run(string(kind)+name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, kind) })
		})
	}
}

// respondWith returns a handler that sends body, which is valid for neither API unless the test makes it so.
func respondWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "1000")
		w.Header().Set("Location", "http://elsewhere.test/")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func TestRegistryChangesAndTokenRotation(t *testing.T) {
	forBothRegistries(t, "", func(t *testing.T, kind config.ProviderKind) {
		var s registry.Server
		s.RequireToken("first")
		s.SetEndpoints(endpointAt("10.0.0.2:81"), endpointAt("10.0.0.1:80"))
		f := watchRegistry(t, kind, config.ServiceSelector{}, &s)
		f.expect(0, "10.0.0.1:80 10.0.0.2:81", "")
		s.SetEndpoints(endpointAt("10.0.0.3:80"))
		f.expect(0, "10.0.0.3:80", "")
		s.RequireToken("second")
		f.expect(time.Second, "10.0.0.3:80", `403 Forbidden (check the token and its permissions): "token rejected"`)
		f.setFile("token", "second")
		s.SetEndpoints(registry.Endpoint{Addr: netip.MustParseAddrPort("10.0.0.3:80"), NotReady: true})
		f.expect(10*time.Second, "", "")
		s.SetCustomResponseHandler(respondWith(403, "token second is unknown"))
		f.expect(10*time.Second, "", `"token (hidden) is unknown"`)
	})
}

// Every bad response keeps the last good set, is reported once, is retried with backoff, and ends when the registry recovers.
func TestRegistryBadResponses(t *testing.T) {
	endless := func(prefix, repeated string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasPrefix(r.URL.Path, "/v1/") {
				respondWith(200, `{"items":`+prefix)(w, r)
			} else {
				respondWith(200, prefix)(w, r)
			}
			for i := 0; r.Context().Err() == nil; i++ {
				fmt.Fprintf(w, repeated, i)
			}
		}
	}
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		want    string
		runFor  time.Duration
	}{
		"server error": {respondWith(500, "No cluster leader\x1b[2J\n"), `500 Internal Server Error: "No cluster leader\x1b[2J"`, time.Minute},
		"unauthorized": {respondWith(401, `{"kind":"Status","message":"expired"}`),
			`401 Unauthorized (check the token and its permissions): "expired"`, time.Minute},
		"always gone":   {respondWith(410, ""), "410 Gone", time.Minute},
		"redirect":      {respondWith(302, ""), "302 Found", time.Minute},
		"HTML":          {respondWith(200, "<html>"), "malformed response: invalid character '<'", time.Minute},
		"null":          {respondWith(200, "null"), "malformed response: expected", time.Minute},
		"disconnect":    {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "request to registry.test:80 failed", time.Minute},
		"silence":       {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, "request to registry.test:80 timed out", 2 * time.Minute},
		"endless value": {endless(`[{"a":"`, "%4000d"), "an entry of more than 2 MiB", 0},
		"endless list":  {endless(`[`, `{"metadata":{"name":"s%d"},"Service":{"Address":"10.0.0.9","Port":80}},`), "more than 10000 endpoints", 0},
	} {
		forBothRegistries(t, "/"+name, func(t *testing.T, kind config.ProviderKind) {
			var s registry.Server
			s.SetEndpoints(endpointAt("10.0.0.1:80"))
			f := watchRegistry(t, kind, config.ServiceSelector{}, &s)
			f.expect(0, "10.0.0.1:80", "")
			s.SetCustomResponseHandler(c.handler)
			f.after(c.runFor)
			if c.runFor == 0 && kind == config.Kubernetes {
				f.after(time.Second) // the watch fails first, and then the list
			}
			f.expect(0, "10.0.0.1:80", c.want)
			updates, requests := f.after(0)
			if len(updates) > 4 || len(requests) > 100 || strings.Contains(fmt.Sprint(requests), "elsewhere") {
				t.Errorf("%d updates, requests: %q", len(updates), requests)
			}
			s.SetCustomResponseHandler(nil)
			s.SetEndpoints(endpointAt("10.0.0.2:80"))
			f.expect(20*time.Second, "10.0.0.2:80", "")
		})
	}
}

// A service that changes every 10 ms causes two updates a second, and its last state arrives.
func TestRegistryFlapping(t *testing.T) {
	forBothRegistries(t, "", func(t *testing.T, kind config.ProviderKind) {
		var s registry.Server
		f := watchRegistry(t, kind, config.ServiceSelector{}, &s)
		for i := range 500 {
			s.SetEndpoints(endpointAt(fmt.Sprint("10.0.0.1:", 1+i)))
			f.after(10 * time.Millisecond)
		}
		f.expect(minPublishInterval, "10.0.0.1:500", "")
		if updates, _ := f.after(0); len(updates) > 12+maxPublishBurst {
			t.Errorf("%d updates in 5.5 s", len(updates))
		}
	})
}

func TestConsulInstances(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ tags, body, want, wantErr string }{
		{"", `[{"Node":{"Address":"10.0.0.1","Meta":{"zone":"a"}},"Service":{"Port":80}},
			{"Node":{"Address":"10.0.0.1","Meta":{"zone":"a"}},"Service":{"Address":"fd00::2","Port":80,"Meta":{"zone":"b"}}},
			{"Service":{"Address":"10.0.0.3","Port":80,"Locality":{"Zone":"c"}}},
			{"Service":{"Address":"10.0.0.4","Port":80,"Meta":{"zone":"<b>\n"}}}]`, "10.0.0.1:80@a 10.0.0.3:80@c 10.0.0.4:80 [fd00::2]:80@b", ""},
		{"", `[{"Service":{"Address":"10.0.0.1","Port":80,"Weights":{"Passing":9,"Warning":2}},"Checks":[{"Status":"passing"}]},
			{"Service":{"Address":"10.0.0.2","Port":80,"Weights":{"Passing":9,"Warning":2}},"Checks":[{"Status":"warning"},{"Status":"passing"}]},
			{"Service":{"Address":"10.0.0.3","Port":80,"Weights":{"Passing":9,"Warning":0}},"Checks":[{"Status":"warning"}]},
			{"Service":{"Address":"10.0.0.4","Port":80},"Checks":[{"Status":"critical"},{"Status":"warning"}]}]`, "10.0.0.1:80*9 10.0.0.2:80*2", ""},
		{
			"a,b",
			`[{"Service":{"Address":"10.0.0.1","Port":80,"Tags":["B","c","a"]}},{"Service":{"Address":"10.0.0.2","Port":80,"Tags":["a"]}}]`,
			"10.0.0.1:80",
			"",
		},
		{"a", `[{"Service":{"Address":"10.0.0.1","Port":80}}]`, "", ""},
		{
			"",
			`[{"Service":{"Address":"10.0.0.1","Port":80}},{"Service":{"Address":"10.0.0.1","Port":80}},{"Service":{"Address":"db.test","Port":80}}]`,
			"10.0.0.1:80",
			`cannot resolve the instance "db.test": 3: Host not found`,
		},
		{"", `[{"Service":{"Address":"0.0.0.0","Port":80}},{"Service":{"Address":"10.0.0.1","Port":65616}}]`, "", "without a valid address and port"},
		{"a", `[{}]`, "unknown", "an instance has no address"},
		{"", `[{"Service":{"Address":"10.0.0.1","Port":80}}`, "unknown", "incomplete response"},
		{"", `[{"Service":{"Port":"80"}}]`, "unknown", "malformed response"},
	} {
		synctest.Test(t, func(t *testing.T) {
			watchRegistry(t, config.Consul, config.ServiceSelector{Tags: c.tags}, respondWith(200, c.body)).expect(time.Second, c.want, c.wantErr)
		})
	}
}

// The index restarts when it goes back, and is never 0 in a blocking query.
func TestConsulIndex(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		indexes := make(chan string, 6)
		for _, index := range []string{"7", "7", "9", "3", "0", ""} {
			indexes <- index
		}
		f := watchRegistry(t, config.Consul, config.ServiceSelector{Datacenter: "dc2"}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Consul-Index", <-indexes)
			io.WriteString(w, `[{"Service":{"Address":"10.0.0.1","Port":80}}]`)
		}))
		f.expect(minPublishInterval, "10.0.0.1:80", "no valid X-Consul-Index header")
		_, requests := f.after(0)
		got := strings.ReplaceAll(strings.Join(requests, " "), "registry.test:80/v1/health/service/web?dc=dc2", ".")
		if got != ".&stale= . .&index=7&wait=30s .&index=9&wait=30s . .&index=1&wait=30s" {
			t.Error(got)
		}
	})
}

// sliceJSON returns an EndpointSlice with the given version, ports and endpoints.
func sliceJSON(name, version, ports, endpoints string) string {
	return fmt.Sprintf(`{"metadata":{"name":%q,"resourceVersion":%q},"ports":[%s],"endpoints":[%s]}`, name, version, ports, endpoints)
}

func TestKubernetesEndpoints(t *testing.T) {
	t.Parallel()
	const http80, twoPorts = `{"name":"http","port":80}`, `{"name":"metrics","port":9100},{"name":"http","port":8080}`
	const one, terminating = `{"addresses":["10.0.0.1"]}`, `{"addresses":["10.0.0.2"],"conditions":{"ready":false,"terminating":true}}`
	for _, c := range []struct {
		port          string
		slices        []string
		want, wantErr string
	}{
		{"", []string{sliceJSON("a", "1", http80, `{"addresses":["10.0.0.1","10.0.0.9"],"zone":"z1"},`+terminating+`,{"addresses":[]},
			{"addresses":["10.0.0.3"],"conditions":{"ready":false}},{"addresses":["10.0.0.4"],"conditions":{"serving":false,"terminating":true}}`)}, "10.0.0.1:80@z1 10.0.0.2:80!", ""},
		{"", []string{sliceJSON("a", "1", http80, terminating)}, "10.0.0.2:80", ""},
		{"", []string{sliceJSON("a", "1", http80, one+","+terminating), sliceJSON("b", "1", http80, `{"addresses":["10.0.0.2"]}`)},
			"10.0.0.1:80 10.0.0.2:80", ""},
		{
			"http",
			[]string{
				sliceJSON("a", "1", http80, one),
				sliceJSON("b", "1", twoPorts, `{"addresses":["fd00::1"]}`),
				sliceJSON("c", "1", `{"port":1}`, one),
			},
			"10.0.0.1:80 [fd00::1]:8080",
			"",
		},
		{"9100", []string{sliceJSON("a", "1", twoPorts, one)}, "10.0.0.1:9100", ""},
		{"http", []string{`{"metadata":{"name":"a"},"ports":null,"endpoints":null}`}, "", ""},
		{"", []string{sliceJSON("a", "1", twoPorts, one)}, "unknown", `the Service has several ports ["http" "metrics"]; select one with "port="`},
		{"web", []string{sliceJSON("a", "1", http80, one)}, "unknown", `the Service has no port "web", only ["http"]`},
		{"", nil, "", ""},
		{"8080", []string{sliceJSON("a", "1", "", one)}, "10.0.0.1:8080", ""},
		{"8080", []string{sliceJSON("a", "1", `{"name":"","port":null}`, one)}, "10.0.0.1:8080", ""},
		{"http", []string{sliceJSON("a", "1", "", one)}, "unknown", `the Service has no ports; set "port=" to a number`},
		{"", []string{"{}"}, "unknown", "an EndpointSlice has no valid name"},
	} {
		synctest.Test(t, func(t *testing.T) {
			watchRegistry(t, config.Kubernetes, config.ServiceSelector{Port: c.port}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Query().Has("watch") {
					w.(http.Flusher).Flush()
					<-r.Context().Done()
					return
				}
				fmt.Fprintf(w, `{"kind":"EndpointSliceList","items":[%s],"metadata":{"resourceVersion":"1"}}`, strings.Join(c.slices, ","))
			})).expect(0, c.want, c.wantErr)
		})
	}
}

// A list has pages, a watch resumes from the last version, and both forms of 410 lead to a new list without an error.
func TestKubernetesListAndWatch(t *testing.T) {
	t.Parallel()
	slice := func(n int, version string) string {
		return sliceJSON(fmt.Sprint("s", n), version, `{"port":80}`, fmt.Sprintf(`{"addresses":["10.0.0.%d"]}`, n))
	}
	const list, watch = "limit=500", "allowWatchBookmarks=true&resourceVersion=%d&timeoutSeconds=30&watch=1"
	synctest.Test(t, func(t *testing.T) {
		responses := make(chan http.HandlerFunc)
		f := watchRegistry(t, config.Kubernetes, config.ServiceSelector{}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case respond := <-responses:
				respond(w, r)
			case <-r.Context().Done():
			}
		}))
		exchange := func(wantQuery string, status int, body string) {
			t.Helper()
			_, requests := f.after(time.Second)
			got := strings.Replace(requests[len(requests)-1], "labelSelector=kubernetes.io%2Fservice-name%3Dweb&", "", 1)
			if want := "registry.test:80/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices?" + wantQuery; got != want {
				t.Errorf("requested %s, want %s", got, want)
			}
			responses <- respondWith(status, body)
		}
		exchange(list, 200, `{"metadata":{"resourceVersion":"5","continue":"next"},"items":[`+slice(1, "2")+`]}`)
		exchange("continue=next&"+list, 200, `{"metadata":{"resourceVersion":"5"},"items":[`+slice(2, "3")+`]}`)
		exchange(fmt.Sprintf(watch, 5), 200, `{"type":"ADDED","object":`+slice(3, "6")+`}{"type":"DELETED","object":`+slice(1, "7")+`}
			{"type":"BOOKMARK","object":{"metadata":{"resourceVersion":"9"}}}`)
		exchange(fmt.Sprintf(watch, 9), 200, `{"type":"ERROR","object":{"kind":"Status","code":410}}`)
		f.expect(0, "10.0.0.2:80 10.0.0.3:80", "")
		exchange(list, 200, `{"metadata":{"resourceVersion":"20"},"items":[`+slice(4, "19")+`]}`)
		exchange(fmt.Sprintf(watch, 20), 200, "")
		exchange(fmt.Sprintf(watch, 20), 410, "")
		f.expect(0, "10.0.0.4:80", "")
		exchange(list, 200, `{"metadata":{"resourceVersion":"30"},"items":[`+slice(5, "29")+`]}`)
		exchange(fmt.Sprintf(watch, 30), 403, `{"message":"cannot watch"}`)
		f.expect(0, "10.0.0.4:80", "cannot watch")
	})
}

// FuzzRegistryResponse checks that no response yields an unsorted list or an unusable server.
func FuzzRegistryResponse(f *testing.F) {
	slice := sliceJSON("a", "1", `{"port":80}`, `{"addresses":["10.0.0.1"],"zone":"a","conditions":{"terminating":true}}`)
	f.Add(`[{"Node":{"Address":"10.0.0.1"},"Service":{"Port":80,"Tags":["a"],"Weights":{"Passing":2,"Warning":-1}},"Checks":[{"Status":"passing"}]}]`)
	f.Add(`{"metadata":{"resourceVersion":"1"},"items":[` + slice + `]}`)
	f.Add(`[{"Node":"a","CheckID":"b","Status":"passing","ServiceName":"web","ModifyIndex":7}]`)
	f.Add(`{"consul":[],"web":["a","b"]}`)
	f.Add(`{"type":"ADDED","object":` + slice + `}`)
	f.Fuzz(func(t *testing.T, body string) {
		response := func() *registryResponse {
			r := &registryResponse{body: strings.NewReader(body), maxValueSize: maxJSONValueSize, jsonValueBytesLeft: maxJSONValueSize, ctx: t.Context()}
			r.decoder = json.NewDecoder(r)
			return r
		}
		check := func(set endpointSet) {
			u, _ := set.resolve(func(string) *WatchUpdate { return nil }, "")
			for i, r := range u.Records {
				at := netip.AddrPortFrom(r.Addrs[0], r.Port)
				if !at.IsValid() || r.Port == 0 ||
					(i > 0 && netip.AddrPortFrom(u.Records[i-1].Addrs[0], u.Records[i-1].Port).Compare(at) >= 0) {
					t.Fatalf("%+v", u.Records)
				}
			}
		}
		if instances, err := decodeConsulInstances(response(), "", "zone"); err == nil {
			check(endpointSet{endpoints: instances})
		}
		_, _ = decodeCheckDigests(response())
		_, _ = decodeServiceDigests(response())
		c := newEndpointSliceCache("web")
		e := &watchEvent{}
		resource := &kubernetesResource[endpointSlice]{}
		apply := func(slice *endpointSlice, isDeleted bool) error {
			return new(kubernetesNamespace).apply(c, slice, isDeleted)
		}
		if _, err := resource.decodePage(response(), c.put); err == nil || (response().decode(e) == nil && resource.applyEvent(e, apply) == nil) {
			check(c.endpoints("web", config.ServiceSelector{}))
		}
	})
}
