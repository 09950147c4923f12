package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/idle"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/servers"
)

// fetchUsage returns the use of one upstream by all nodes, or of all upstreams if name is empty.
func fetchUsage(ctx context.Context, c *control.Client, name string) (list []idle.UpstreamUsage, err error) {
	if name == "" {
		list, err = servers.AllUsageEndpoint.Call(ctx, c, nil)
	} else {
		list = make([]idle.UpstreamUsage, 1)
		list[0], err = servers.UsageEndpoint.Call(ctx, c, admin.Params{"upstream": name})
	}
	return list, err
}

// addUsage gives each upstream and peer the figures of all nodes.
func addUsage(list []servers.Upstream, usage []idle.UpstreamUsage) {
	type peerKey struct{ upstream, address string }
	byPeer := map[peerKey]*idle.Stats{}
	stickyRequests := map[string]*idle.StickyRequests{}
	for _, u := range usage {
		stickyRequests[u.Name] = u.StickyRequests
		for i := range u.Servers {
			byPeer[peerKey{upstream: u.Name, address: u.Servers[i].Address}] = &u.Servers[i].Stats
		}
	}
	for n, u := range list {
		list[n].StickyRequests = stickyRequests[u.Name]
		for _, s := range u.Servers {
			for i := range s.Peers {
				s.Peers[i].Cluster = byPeer[peerKey{upstream: u.Name, address: s.Peers[i].Addr}]
			}
		}
	}
}

// peerStats returns the figures of all nodes for a peer, or else those of the node that has responded.
func peerStats(p *servers.Peer) idle.Stats {
	if p.Cluster != nil {
		return *p.Cluster
	}
	return idle.Stats{Status: idle.Status{InFlight: p.Active}, Requests: p.Requests, Fails: p.Fails}
}

func lastUsedText(s *idle.Stats) string {
	switch {
	case s.InFlight > 0:
		return "now"
	case len(s.Unknown) > 0:
		return "unknown"
	case s.LastUsed.IsZero():
		return "-"
	}
	return s.LastUsed.Local().Format(time.DateTime)
}

func stickyMissesText(byCause map[string]uint64) string {
	var counts []string
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		counts = append(counts, cause+" "+strconv.FormatUint(byCause[cause], 10))
	}
	return strings.Join(counts, ", ")
}

// writeUsageNotes writes what the table of servers lacks: the sticky requests and misses, and the nodes whose figures are missing.
func writeUsageNotes(w io.Writer, usage []idle.UpstreamUsage) {
	for _, u := range usage {
		if n := u.StickyRequests; n != nil && n.WithSession+n.WithoutSession > 0 {
			fmt.Fprintf(w, "%s: requests with a sticky session: %d, without: %d\n", escapeUnprintable(u.Name), n.WithSession, n.WithoutSession)
		}
		if len(u.StickyMisses) > 0 {
			fmt.Fprintln(w, escapeUnprintable(u.Name+": sticky misses: "+stickyMissesText(u.StickyMisses)))
		}
	}
	if len(usage) > 0 && len(usage[0].Unknown) > 0 {
		fmt.Fprintln(w, escapeUnprintable("the counters are incomplete, because "+strings.Join(usage[0].Unknown, ", and ")))
	}
}
