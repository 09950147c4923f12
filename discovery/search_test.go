package discovery

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/dnstest"
)

func TestSearchDomains(t *testing.T) {
	t.Parallel()
	server := dnstest.Start(t)
	for _, name := range []string{"a.b", "a.b.c", "only.plain"} {
		server.SetHost(name, 60, "192.0.2.1")
	}
	for _, name := range []string{"a.b", "a.b.c", "x.y.z", "late"} {
		server.SetHost(name+".second.test", 60, "192.0.2.2")
	}
	server.On("late.first.test", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
	server.On("broken.first.test", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
	conf := &config.Resolver{Servers: []string{server.Addr}, Search: "first.test,second.test.", NDots: 2}
	r := New()
	for host, want := range map[string]string{
		"a.b": "[192.0.2.2]", "a.b.": "[192.0.2.1]", "a.b.c": "[192.0.2.1]", "x.y.z": "[192.0.2.2]", "only.plain": "[192.0.2.1]", "late": "[192.0.2.2]",
	} {
		if addrs, err := r.Lookup(t.Context(), host, conf); fmt.Sprint(addrs) != want {
			t.Errorf("%s: got %v, %v", host, addrs, err)
		}
		if addrs, _ := r.CachedAddrs(host, conf); fmt.Sprint(addrs) != want {
			t.Errorf("%s: the cache has %v", host, addrs)
		}
		updates := make(chan WatchUpdate, 10)
		stop := r.Watch(config.Query{Question: config.Question{Host: host}, Resolver: conf, Timeout: time.Minute}, func(u WatchUpdate) { updates <- u })
		if u := <-updates; len(u.Records) != 1 || fmt.Sprint(u.Records[0].Addrs) != want {
			t.Errorf("%s: the watch got %+v", host, u)
		}
		stop()
	}
	for host, want := range map[string]ErrorCode{"missing": NotFound, "broken": ServerFailure} {
		_, err := r.Lookup(t.Context(), host, conf)
		if e, ok := errors.AsType[*Error](err); !ok || e.Code != want {
			t.Errorf("%s: %v", host, err)
		}
	}
}

func TestFoundNameStaysInFailingDomain(t *testing.T) {
	t.Parallel()
	conf := &config.Resolver{Servers: []string{"127.0.0.1:1"}, Search: "staging.test,test", NDots: 1, NoIPv6: true}
	for answer, want := range map[string]string{"silence": "10.0.0.1", "SERVFAIL": "10.0.0.1", "NXDOMAIN": "10.0.0.2", "": "10.0.0.2"} {
		synctest.Test(t, func(t *testing.T) {
			server := newFakeDNS()
			server.set("app.staging.test. A: 10.0.0.1", "app.test. A: 10.0.0.2", "app. A: 10.0.0.3")
			server.set("_http._tcp.app. SRV: 0 1 80 app.staging.test.", "_http._tcp.app.test. SRV: 0 1 80 app.test.")
			r := New()
			server.serve(r)
			updates := make(chan WatchUpdate, 10)
			srvUpdates := make(chan WatchUpdate, 10)
			q := config.Query{Question: config.Question{Host: "app"}, Resolver: conf, Timeout: 30 * time.Second}
			defer r.Watch(q, func(u WatchUpdate) { updates <- u })()
			q.Service = "http"
			defer r.Watch(q, func(u WatchUpdate) { srvUpdates <- u })()
			<-updates
			<-srvUpdates
			if _, err := r.Lookup(t.Context(), "app", conf); err != nil {
				t.Fatal(err)
			}

			server.set("app.staging.test. A: " + answer)
			if u := <-updates; u.Records[0].Addrs[0].String() != want {
				t.Errorf("%q: the watch got %s", answer, formatUpdate(u))
			}
			if u := <-srvUpdates; len(u.Records) > 0 && u.Records[0].Addrs[0].String() != "10.0.0.1" {
				t.Errorf("%q: the SRV watch got %s", answer, formatUpdate(u))
			}
			time.Sleep(time.Minute)
			if addrs, err := r.Lookup(t.Context(), "app", conf); (err == nil) != (want == "10.0.0.2") {
				t.Errorf("%q: the lookup got %v, %v", answer, addrs, err)
			}
		})
	}
}

func TestFailedSearchIsNotAMissingName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := newFakeDNS()
		server.set("app.test. A: SERVFAIL")
		r := New()
		server.serve(r)
		conf := &config.Resolver{Servers: []string{"127.0.0.1:1"}, Search: "test", NDots: 1, NoIPv6: true}
		updates := make(chan WatchUpdate, 10)
		defer r.Watch(config.Query{Question: config.Question{Host: "app"}, Resolver: conf, Timeout: time.Minute}, func(u WatchUpdate) { updates <- u })()
		if u := <-updates; u.NameNotFound || u.Failure != TotalFailure {
			t.Errorf("got %+v", u)
		}
		server.set("app.test. A: 10.0.0.1")
		if got := formatUpdate(<-updates); got != "10.0.0.1" {
			t.Errorf("after the repair: %s", got)
		}
	})
}
