package monitor

import (
	"encoding/json"
	"testing"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover"
)

func TestClusterSummary(t *testing.T) {
	t.Parallel()
	lb1 := admin.NodeName{ID: "1", Name: "lb1"}
	for want, status := range map[string]*ClusterStatus{
		`{"quorum":true,"virtual_ips":[]}`: nil,
		`{"name":"edge","leader":"lb1","quorum":true,"virtual_ips":[{"address":"192.0.2.1","nodes":["lb1"]}]}`: {
			Name: "edge", Leader: &lb1, Quorum: true, VirtualIPs: []failover.VirtualIP{{Address: "192.0.2.1", Nodes: []admin.NodeName{lb1}}},
		},
		`{"name":"edge","quorum":false,"virtual_ips":[{"address":"192.0.2.1","nodes":[],"problem":"no interface"}]}`: {
			Name: "edge", VirtualIPs: []failover.VirtualIP{{Address: "192.0.2.1", Problem: "no interface"}},
		},
	} {
		if got, err := json.Marshal(summaryOf(status)); err != nil || string(got) != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}
