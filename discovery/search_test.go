package discovery

import (
	"errors"
	"fmt"
	"testing"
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
