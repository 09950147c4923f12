package ingressmetrics

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

func newHost(namespace, ingress, name string) Host {
	labels := Labels{Namespace: namespace, Ingress: ingress, Service: "web", Path: "/"}
	return Host{ServerName: name, Name: name, Routes: []Route{{Location: "/", Labels: labels}}}
}

func load(m *Registry, hosts ...Host) *Registry {
	m.Prepare(hosts)
	m.Commit()
	return m
}

func newRequest(host, method string, status int) *request.Request {
	r := &request.Request{Attempts: []request.Attempt{{HeaderTime: 10 * time.Millisecond, ResponseTime: 20 * time.Millisecond}}}
	r.ServerName = []byte(host)
	r.Host = r.ServerName
	r.Header.Reset([]byte(method))
	r.Method.End = uint32(len(method))
	r.HeaderLength = 95
	r.Response.Status = status
	r.Response.BytesSent = 1000
	return r
}

func record(m *Registry, r *request.Request) { m.Record(r, "/", 30*time.Millisecond, nil) }

// count returns the number of label sets whose values contain text, and their requests.
func count(t *testing.T, m *Registry, text string) (sets, requests int) {
	t.Helper()
	seen := map[string]bool{}
	for s := range m.Samples(nil) {
		labels := strings.Join(s.LabelValues, ",")
		if seen[labels] {
			t.Errorf("%s is exported twice", labels)
		}
		seen[labels] = true
		if strings.Contains(labels, text) {
			sets++
			requests += int(s.Requests)
		}
	}
	return sets, requests
}

func TestHistograms(t *testing.T) {
	t.Parallel()
	m := load(New(DefaultOptions()), newHost("app", "a", "a.test"))
	const n = 70_000 // more than 16 bits
	r := newRequest("a.test", "GET", 200)
	r.Attempts[0].ConnectTime = -1
	for range n {
		record(m, r)
	}
	var got []string
	for _, h := range m.Histograms() {
		for s := range m.Samples(&h) {
			bounds := append(slices.Clone(h.Bounds), math.Inf(1))
			got = append(got, fmt.Sprintf("%s %.4g<=%g", h.Name, s.Sum/n, bounds[slices.Index(s.Buckets, n)]))
		}
	}
	want := []string{
		"request_duration_seconds 0.03<=0.05", "header_duration_seconds 0.01<=0.01", "response_duration_seconds 0.02<=0.025",
		"request_size 95<=100", "response_size 1000<=+Inf", "bytes_sent 1000<=1000",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOneNamespaceCannotExhaustLabelSets(t *testing.T) {
	t.Parallel()
	o := DefaultOptions()
	o.SharedLabelSets = 200
	o.PerUndefinedHost = true
	const ingresses, hostsEach = 8, 30
	hosts := []Host{newHost("quiet", "a", "a.test")}
	for i := range ingresses * hostsEach {
		hosts = append(hosts, newHost("noisy", fmt.Sprint("n", i/hostsEach), fmt.Sprint(i, ".test")))
	}
	m := load(New(o), hosts...)
	for _, h := range hosts[1:] {
		for i := range 50 {
			r := newRequest(h.Name, methods[i%len(methods)], 100+10*i)
			r.Host = fmt.Append(nil, i, ".", h.Name)
			record(m, r)
		}
	}
	const ownSets = reservedLabelSets + 5 // with one for each class
	record(m, newRequest("a.test", "DELETE", 409))
	for text, want := range map[string][2]int{
		"noisy,":                           {100 + ingresses*ownSets, ingresses * hostsEach * 50},
		"noisy,n0,":                        {20 + ownSets, hostsEach * 50},
		"noisy,n7,,,,OTHER,5xx,":           {1, (hostsEach - reservedLabelSets/5) * 10},
		"quiet,a,web,/,,DELETE,409,a.test": {1, 1},
	} {
		if sets, requests := count(t, m, text); [2]int{sets, requests} != want {
			t.Errorf("%s has %d label sets with %d requests, want %v", text, sets, requests, want)
		}
	}
	load(m, newHost("quiet", "a", "a.test"))
	if sets, _ := count(t, m, ""); sets != 1 || m.pool.used.Load() != 1 {
		t.Errorf("%d label sets remain, and %d of the pool are in use", sets, m.pool.used.Load())
	}
}

func TestReserveKeepsPathAndClass(t *testing.T) {
	t.Parallel()
	o := DefaultOptions()
	o.SharedLabelSets = 0
	m := load(New(o), newHost("app", "a", "a.test"))
	for status := 999; status >= 100; status-- {
		record(m, newRequest("a.test", "GET", status))
	}
	for text, want := range map[string]int{"GET,200": 1, "OTHER,2xx": 99, "OTHER,4xx": 100, "OTHER,5xx": 500} {
		if _, got := count(t, m, "app,a,web,/,,"+text+",a.test"); got != want {
			t.Errorf("%s has %d requests, want %d", text, got, want)
		}
	}
}

func TestReloadsLoseNoRequestAndRemoveHosts(t *testing.T) {
	t.Parallel()
	m := load(New(DefaultOptions()), newHost("app", "a", "a.test"))
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			for range 1000 {
				record(m, newRequest("a.test", "GET", 200))
			}
		})
	}
	for i := range 50 {
		name := fmt.Sprint("preview", i)
		m.Prepare([]Host{newHost("app", "a", "a.test"), newHost("app", "a", name)})
		record(m, newRequest(name, "GET", 200))
		m.Commit()
		if _, n := count(t, m, "preview"); n != 1 {
			t.Errorf("the changing host has %d requests, want 1", n)
		}
	}
	clients.Wait()
	if _, n := count(t, m, "a.test"); n != 4000 {
		t.Errorf("got %d requests, want 4000", n)
	}
}

func TestRecordDoesNotAllocate(t *testing.T) {
	o := DefaultOptions()
	o.SharedLabelSets = 10
	h := newHost("app", "a", strings.Repeat("a", 60))
	h.Aliases = []string{strings.Repeat("b", 60)}
	m := load(New(o), h)
	requests := []*request.Request{newRequest(h.Name, "GET", 200), newRequest(h.Name, "GET", 200), newRequest(h.Name, "PUT", 500)}
	requests[1].Host = []byte(h.Aliases[0])
	for i, r := range requests {
		if n := testing.AllocsPerRun(100, func() { record(m, r) }); n > 0 {
			t.Errorf("request %d allocates %v times", i, n)
		}
	}
}

func BenchmarkRecord(b *testing.B) {
	var hosts []Host
	var requests []*request.Request
	for i := range 3000 {
		name := fmt.Sprint("site", i, ".example.test")
		hosts = append(hosts, newHost("app", name, name))
		requests = append(requests, newRequest(name, "GET", 200))
	}
	m := load(New(DefaultOptions()), hosts...)
	for _, active := range []int{1, len(hosts)} {
		b.Run(fmt.Sprint(active), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				record(m, requests[i%active])
			}
		})
	}
}
