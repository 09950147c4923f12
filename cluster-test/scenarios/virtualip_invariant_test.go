package scenarios

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
)

const (
	scenarioVIP = "10.77.0.200"

	// How long after the last failure or repair the virtual IP may have no working holder, or two that reach each
	// other. A single failure takes less than maxFailoverOutage, which TestFailoverOfVirtualIP checks; overlapping ones
	// delay their detection.
	maxWithoutHolder = 5 * time.Second
	maxTwoHolders    = 2 * time.Second
)

// addVirtualIP configures a virtual IP if the nodes are in network namespaces, and returns a server block for it.
func (d *scenarioEnv) addVirtualIP() string {
	if d.net == nil {
		return ""
	}
	d.ClusterLines = fmt.Sprintf("address %s/24 gateway=%s;", scenarioVIP, d.Clients.Addr)
	return fmt.Sprintf("server { listen %s:81; return 204; }", scenarioVIP)
}

// vipViolation times a condition that is allowed only during a failover.
type vipViolation struct {
	what     string
	limit    time.Duration
	since    time.Time              // zero while the condition does not hold
	waits    measured.RunqueueWaits // read at since
	longest  time.Duration
	reported bool
}

// observe records whether the condition holds now, and fails the test if it has for too long.
func (v *vipViolation) observe(d *scenarioEnv, holds bool) {
	readWaits := func() measured.RunqueueWaits {
		pids := []int{os.Getpid()}
		for _, n := range d.Nodes {
			pids = append(pids, n.CurrentPID())
		}
		return measured.ReadRunqueueWaits(pids...)
	}
	switch {
	case !holds:
		v.since = time.Time{}
	case v.since.IsZero():
		v.since = time.Now()
		v.waits = readWaits()
	default:
		took := time.Since(v.since)
		v.longest = max(v.longest, took)
		if took > v.limit && !v.reported && took-min(readWaits().Since(v.waits), maxCPUWaitAllowance) > v.limit {
			v.reported = true
			d.T.Errorf("the virtual IP has had %s since %s, for %v", v.what, v.since.Format("15:04:05.000"), took)
		}
	}
}

// topology describes which nodes run and which hosts reach each other, and reports whether any node can serve clients.
func (d *scenarioEnv) topology() (text string, serving bool) {
	for _, n := range d.Nodes {
		serving = serving || (n.Running.Load() && n.Host.Reaches(d.Clients))
		text += fmt.Sprint(n.Running.Load(), n.Outages.Load())
		for _, other := range d.Nodes {
			text += fmt.Sprint(n.Host.Reaches(other.Host))
		}
	}
	return text, serving
}

// vipHolders returns how many nodes have the virtual IP, and whether two of them reach each other. Nodes that cannot
// exchange a frame have no way to agree on one holder.
func (d *scenarioEnv) vipHolders() (count int, conflict bool) {
	var holders []*harness.Node
	for _, n := range d.Nodes {
		if !hasAddress(n.Host, scenarioVIP) {
			continue
		}
		for _, other := range holders {
			conflict = conflict || n.Host.Reaches(other.Host)
		}
		holders = append(holders, n)
	}
	return len(holders), conflict
}

// watchVirtualIP checks until stop is called that the virtual IP has exactly one working holder, except during a failover.
func (d *scenarioEnv) watchVirtualIP() (stop func()) {
	if d.net == nil {
		return func() {}
	}
	none := vipViolation{what: "no working holder", limit: maxWithoutHolder}
	two := vipViolation{what: "two holders", limit: maxTwoHolders}
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: d.Clients.Dial, DisableKeepAlives: true}}
	ctx, cancel := context.WithCancel(d.T.Context())
	var watching sync.WaitGroup
	watching.Go(func() {
		before := ""
		split := false
		for ; ctx.Err() == nil; sleepCtx(ctx, 50*time.Millisecond) {
			resp, err := client.Get("http://" + scenarioVIP + ":81/")
			if err == nil {
				resp.Body.Close()
			}
			now, serving := d.topology()
			count, conflict := d.vipHolders()
			// If one of two separated holders fails, the other cannot know that clients have cached the wrong one.
			split = (count > 1 && !conflict) || (split && err != nil)
			if split && err != nil {
				_ = d.Clients.Command("ip", "neigh", "flush", "to", scenarioVIP).Run() // the next request shows the result
			}
			none.observe(d, err != nil && serving && now == before)
			two.observe(d, conflict && now == before)
			before = now
		}
	})
	return func() {
		cancel()
		watching.Wait()
		if none.longest > time.Second && len(d.notes) > 0 {
			d.notes[len(d.notes)-1] += fmt.Sprintf(", virtual IP back after %.1f s", none.longest.Seconds())
		}
	}
}
