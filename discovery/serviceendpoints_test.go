package discovery

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestServiceEndpoints(t *testing.T) {
	t.Parallel()
	slice := func(namespace, service, addr string) *endpointSlice {
		text := fmt.Sprintf(`{"metadata": {"namespace": %q, "name": "s", "labels": {%q: %q}}, "ports": [{"port": 80}], "endpoints": [{"addresses": [%q]}]}`,
			namespace, serviceNameLabel, service, addr)
		var s endpointSlice
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			t.Fatal(err)
		}
		return &s
	}
	s := &ServiceEndpoints{IsAllowed: func(addr netip.Addr) bool { return !addr.IsLoopback() }}
	var got []string
	stop := s.Watch(config.Query{Question: config.Question{Host: "web", Discovery: config.ServiceSelector{Namespace: "shop"}}}, func(u WatchUpdate) {
		text := "none"
		if len(u.Records) > 0 {
			text = fmt.Sprint(u.Records[0].Addrs[0], ":", u.Records[0].Port)
		}
		got = append(got, text)
	})
	expect := func(after string, want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("after %s: got the updates %q, want %q", after, got, want)
		}
		got = nil
	}
	expect("Watch", "none")
	s.replace("", []*endpointSlice{slice("shop", "web", "10.0.0.1"), slice("other", "web", "10.0.0.9")})
	expect("a list", "10.0.0.1:80")
	s.replace("other", nil)
	s.apply(slice("shop", "web", "10.0.0.1"), false)
	expect("changes that do not concern the Service")
	s.apply(slice("shop", "renamed", "10.0.0.1"), false)
	expect("the slice has moved to another Service", "none")
	s.apply(slice("shop", "web", "10.0.0.2"), false)
	s.apply(slice("shop", "web", "127.0.0.1"), false)
	expect("a forbidden address", "10.0.0.2:80", "none")
	s.apply(slice("shop", "web", "10.0.0.3"), false)
	s.apply(slice("shop", "web", "10.0.0.3"), true)
	expect("a deletion", "10.0.0.3:80", "none")
	s.apply(slice("shop", "web", "10.0.0.4"), false)
	s.replace("", nil)
	expect("a list without the slice", "10.0.0.4:80", "none")
	stop()
	s.apply(slice("shop", "web", "10.0.0.5"), false)
	expect("stop")
}
