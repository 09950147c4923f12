package poolsync

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
)

// All versions must choose the same nodes to resolve a name.
func TestQueryHashMatchesReleasedVersions(t *testing.T) {
	t.Parallel()
	query := state.DNSQuery{Upstream: "app", Question: config.Question{Host: "a.example", Service: "http"}}
	if got, want := queryHash(query), uint64(0x9f3cca82846338f0); got != want {
		t.Errorf("got %#x, want %#x", got, want)
	}
}

// DNS results decode in both directions, although the first version capitalizes field names.
func TestDNSResultCompatibleWithFirstVersion(t *testing.T) {
	t.Parallel()
	type record struct {
		Target                 string
		Port, Priority, Weight uint16
		Addrs                  []netip.Addr
	}
	former := struct {
		Known, Failing bool
		Records        []record
	}{true, false, []record{{"a.", 80, 1, 2, []netip.Addr{netip.MustParseAddr("10.0.0.1")}}}}
	want := lookupResult{Known: true, Records: []config.Record{{Target: "a.", Port: 80, Priority: 1, Weight: 2, Addrs: former.Records[0].Addrs}}}
	var got lookupResult
	back := former
	back.Records = nil
	for _, way := range []struct{ from, to, want any }{{former, &got, &want}, {want, &back, &former}} {
		text, err := json.Marshal(way.from)
		if err == nil {
			err = json.Unmarshal(text, way.to)
		}
		if err != nil || !reflect.DeepEqual(way.to, way.want) {
			t.Errorf("%s is read as %+v, %v", text, way.to, err)
		}
	}
}
