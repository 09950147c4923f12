package discovery

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/registry"
)

// permissionChangeTime is how long a change can take that ends no blocking query.
const permissionChangeTime = longPollTimeout + 5*time.Second

// forConsulModes runs a test with blocking queries for "web", and with a catalog watch. start begins the watches.
func forConsulModes(t *testing.T, name string, test func(t *testing.T, s *registry.Server, f *registryFixture, start func())) {
	for mode, others := range map[string]int{"alone": 0, "catalog": maxBlockingQueries} {
		t.Run(name+"/"+mode, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := &registry.Server{}
				f := newRegistryFixture(t, config.Consul, s)
				test(t, s, f, func() {
					for i := range others {
						f.watch(serviceQuery(fmt.Sprint("other", i)))
					}
					f.watch(serviceQuery("web"))
				})
			})
		})
	}
}

func instanceOn(node, addr string) registry.Endpoint {
	return registry.Endpoint{Addr: netip.MustParseAddrPort(addr), Node: node}
}

// An empty answer removes the servers only if ACLs cannot have caused it.
func TestConsulEmptyAnswer(t *testing.T) {
	t.Parallel()
	type options = registry.ConsulOptions
	for name, c := range map[string]struct {
		anonymous  bool
		options    options
		deregister bool
		wantErr    string
	}{
		"no ACLs":                 {anonymous: true, deregister: true},
		"no ACLs, token":          {deregister: true},
		"token":                   {options: options{ACLs: true}, deregister: true},
		"anonymous":               {anonymous: true, options: options{ACLs: true}, deregister: true, wantErr: `set "token_file"`},
		"anonymous, hidden":       {anonymous: true, options: options{ACLs: true, HideServices: true}, wantErr: `set "token_file"`},
		"token lacks the service": {options: options{ACLs: true, HideServices: true}, wantErr: "hidden by Consul's ACLs"},
		"token lacks the node":    {options: options{ACLs: true, HiddenNode: "a"}, wantErr: "hidden by Consul's ACLs"},
	} {
		for _, legacy := range []bool{false, true} {
			forConsulModes(t, fmt.Sprint(name, "/legacy=", legacy), func(_ *testing.T, s *registry.Server, f *registryFixture, start func()) {
				if c.anonymous {
					f.provider.TokenFile = ""
				}
				before := options{ACLs: c.options.ACLs, Legacy: legacy}
				after := c.options
				after.Legacy = legacy
				s.SetConsulOptions(before)
				s.SetService("web", instanceOn("a", "10.0.0.1:80"))
				start()
				f.expect(time.Second, "10.0.0.1:80", "")
				s.SetConsulOptions(after)
				if c.deregister {
					s.DeleteService("web")
				}
				if c.wantErr == "" {
					f.expect(time.Second, "", "")
				} else {
					f.expect(permissionChangeTime, "10.0.0.1:80", c.wantErr)
				}
				s.SetConsulOptions(before)
				s.SetService("web", instanceOn("a", "10.0.0.2:80"))
				f.expect(2*time.Second, "10.0.0.2:80", "")
			})
		}
	}
}

// A token that may read only some nodes keeps the servers on the others, and still follows the ones that it sees.
func TestConsulPartlyFilteredAnswer(t *testing.T) {
	t.Parallel()
	const problem = "some instances are hidden"
	forConsulModes(t, "", func(_ *testing.T, s *registry.Server, f *registryFixture, start func()) {
		a := instanceOn("a", "10.0.0.1:80")
		b := instanceOn("b", "10.0.0.2:80")
		c := instanceOn("c", "10.0.0.3:80")
		d := instanceOn("d", "10.0.0.4:80")
		s.SetService("web", a, b, c)
		start()
		f.expect(time.Second, "10.0.0.1:80 10.0.0.2:80 10.0.0.3:80", "")
		s.SetConsulOptions(registry.ConsulOptions{ACLs: true, HiddenNode: "a"})
		f.expect(permissionChangeTime, "10.0.0.1:80 10.0.0.2:80 10.0.0.3:80", problem)
		c.NotReady = true
		s.SetService("web", a, c, d)
		f.expect(time.Second, "10.0.0.1:80 10.0.0.4:80", problem)
		s.SetService("web", d)
		f.expect(time.Second, "10.0.0.4:80", "")
	})
}

func TestConsulFilteredAnswerKeepsStoredServers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s registry.Server
		s.SetConsulOptions(registry.ConsulOptions{ACLs: true, HiddenNode: "a"})
		s.SetService("web", instanceOn("a", "10.0.0.1:80"), instanceOn("b", "10.0.0.2:80"))
		f := newRegistryFixture(t, config.Consul, &s)
		q := serviceQuery("web")
		q.Stored = []config.Record{{Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}, Port: 80, Weight: 3, Locality: "z"}}
		f.watch(q)
		f.expect(0, "10.0.0.1:80*3@z 10.0.0.2:80", "some instances are hidden")
	})
}

// Without a leader, a new watch gets its servers from a stale read. One that is empty or older changes nothing.
func TestConsulWithoutLeader(t *testing.T) {
	t.Parallel()
	forConsulModes(t, "", func(t *testing.T, s *registry.Server, f *registryFixture, start func()) {
		s.SetService("web", endpointAt("10.0.0.1:80"))
		s.SetConsulOptions(registry.ConsulOptions{NoLeader: true})
		start()
		f.expect(time.Second, "10.0.0.1:80", "the instances are from a stale read")
		s.SetConsulOptions(registry.ConsulOptions{})
		f.expect(leaderPollInterval+time.Second, "10.0.0.1:80", "")

		s.SetConsulOptions(registry.ConsulOptions{NoLeader: true, Lagging: true})
		s.SetService("web", endpointAt("10.0.0.9:80"))
		f.after(time.Minute)
		s.SetConsulOptions(registry.ConsulOptions{NoLeader: true, HideServices: true})
		f.expect(time.Minute, "10.0.0.1:80", "no Consul leader")
		_, before := f.after(0)
		if _, requests := f.after(time.Minute); len(requests)-len(before) > 150 {
			t.Errorf("%d requests in a minute", len(requests)-len(before))
		}
		s.SetConsulOptions(registry.ConsulOptions{})
		f.expect(leaderPollInterval+time.Second, "10.0.0.9:80", "")
	})
}

// A stale read from a server that has fallen behind does not bring back removed servers.
func TestConsulIgnoresOlderStaleRead(t *testing.T) {
	t.Parallel()
	forConsulModes(t, "", func(_ *testing.T, s *registry.Server, f *registryFixture, start func()) {
		s.SetService("web", endpointAt("10.0.0.1:80"))
		s.SetConsulOptions(registry.ConsulOptions{NoLeader: true})
		start()
		f.expect(time.Second, "10.0.0.1:80", "stale read")
		s.SetConsulOptions(registry.ConsulOptions{NoLeader: true, Lagging: true})
		s.SetService("web", endpointAt("10.0.0.9:80"))
		f.expect(time.Minute, "10.0.0.1:80", "outdated")
	})
}

// In a catalog that keeps changing, a failing check does not wait for a sweep, and the sweeps are paced.
func TestConsulBusyCatalog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const services = 500
		var s registry.Server
		f := newRegistryFixture(t, config.Consul, &s)
		web := endpointAt("10.0.0.1:80")
		s.SetService("web", web)
		f.watch(serviceQuery("web"))
		for i := range services - 1 {
			f.watch(serviceQuery(fmt.Sprint("s", i)))
		}
		const interval = services * sweepTimePerService
		sweepsAfter := func(d time.Duration) int {
			_, requests := f.after(d)
			return strings.Count(strings.Join(requests, " ")+" ", "/service/s7 ")
		}
		// The number of queries at the start depends on how many services exist when the catalog is first read.
		atStart := sweepsAfter(maxPublishBurst * interval)
		for i := range 5 * interval / minPublishInterval * 2 {
			web.NotReady = i%2 == 0
			s.SetService("web", web)
			f.expect(minPublishInterval, map[bool]string{false: "10.0.0.1:80"}[web.NotReady], "")
		}
		if sweeps := sweepsAfter(0) - atStart; sweeps > 10+maxPublishBurst {
			t.Errorf("%d sweeps in %v", sweeps, 10*interval)
		}
	})
}
