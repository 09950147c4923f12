package simulation

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// These are constants of package rollout, with a margin.
const (
	rolloutLeaseLimit = 6 * time.Second
	rolloutRetryLimit = 12 * time.Second
)

// rolloutSite is a cluster with a shared configuration. Each version responds with its name, and needs the host NAME.test to load.
// The version "broken" responds with 500.
type rolloutSite struct {
	*nodetest.Cluster
	leader, follower *nodetest.Node // at the start
}

// startRolloutSite starts the nodes and rolls out the versions.
func startRolloutSite(c *nodetest.Cluster, versions ...string) *rolloutSite {
	c.T.Helper()
	s := &rolloutSite{Cluster: c}
	for _, n := range c.Nodes {
		n.MainConf = "shared_config { ports 80; }"
		s.repairDNS(n)
	}
	c.Start("")
	s.leader = c.Leader()
	s.follower = c.Follower()
	for _, name := range versions {
		s.await(s.apply(s.request(name, 0)), rollout.Done)
	}
	return s
}

// breakDNS keeps a node from loading a version.
func (s *rolloutSite) breakDNS(n *nodetest.Node, version string) { n.DNS.SetHost(version+".test", 1) }

func (s *rolloutSite) repairDNS(n *nodetest.Node) {
	for _, version := range []string{"first", "second", "broken"} {
		n.DNS.SetHost(version+".test", 1, s.Network.Gateway.Addr.String())
	}
}

// fillDisk fills the disk of a follower, and waits until the leader knows that it has missed a write.
func (s *rolloutSite) fillDisk(n *nodetest.Node) (repair func()) {
	s.T.Helper()
	repair = n.Disk.Fill()
	addAppServer(s.Cluster, s.leader, "127.0.0.1:1")
	awaitCondition(s.Cluster, n.Name+" to be impaired", func() bool {
		list, err := s.leader.Client().Members(s.T.Context())
		s.Must(err)
		return slices.ContainsFunc(list, func(m members.Member) bool { return m.Name == n.Name && !m.Capabilities.Has(capability.FollowsLog) })
	})
	return repair
}

func (s *rolloutSite) partition(n *nodetest.Node) (repair func()) { return s.Partition(n) }

func (s *rolloutSite) request(version string, watch time.Duration) *rollout.ApplyRequest {
	status := http.StatusOK
	if version == "broken" {
		status = http.StatusInternalServerError
	}
	const format = "http { access_log off; upstream app { zone app 64k; server %[1]s.test; } server { listen 80; return %[2]d %[1]s; } }"
	file := bundle.File{Name: "site.conf", Data: fmt.Appendf(nil, format, version, status)}
	return &rollout.ApplyRequest{
		Bundle:  bundle.Bundle{Dir: "/site", Main: file.Name, Files: []bundle.File{file}},
		WatchMS: new(watch.Milliseconds()),
	}
}

func (s *rolloutSite) apply(request *rollout.ApplyRequest) rollout.Rollout {
	s.T.Helper()
	return s.started(s.leader.Client().ApplyConfig(s.T.Context(), request))
}

// startWatch applies a version, and returns when s.follower runs it as the canary.
func (s *rolloutSite) startWatch(version string, watch time.Duration) rollout.Rollout {
	s.T.Helper()
	for range 30 { // the node with the most requests is chosen
		s.follower.Get("/")
	}
	time.Sleep(2 * time.Second)
	r := s.await(s.apply(s.request(version, watch)), rollout.WatchingCanary)
	awaitCondition(s.Cluster, "the canary", func() bool { return strings.HasSuffix(s.follower.Get("/"), version) })
	return r
}

func (s *rolloutSite) rollBack(n *nodetest.Node, request rollout.RollbackRequest) (rollout.Result, error) {
	return rollout.RollbackEndpoint.Send(s.T.Context(), n.Client(), nil, request)
}

func (s *rolloutSite) started(result rollout.Result, err error) rollout.Rollout {
	s.T.Helper()
	if err != nil || result.Rollout == nil {
		s.T.Fatalf("no rollout has started: %v", err)
	}
	return *result.Rollout
}

// await waits until a rollout reaches a phase.
func (s *rolloutSite) await(r rollout.Rollout, phase rollout.Phase) rollout.Rollout {
	s.T.Helper()
	return s.awaitOn(s.leader, r, phase)
}

func (s *rolloutSite) awaitOn(n *nodetest.Node, r rollout.Rollout, phase rollout.Phase) rollout.Rollout {
	s.T.Helper()
	for start := time.Now(); r.Phase != phase; {
		if r.Phase.IsFinal() || time.Since(start) > time.Minute {
			s.T.Fatalf("the rollout is %+v, want the phase %s", r, phase)
		}
		var err error
		r, err = n.Client().AwaitRollout(s.T.Context(), &r)
		s.Must(err)
	}
	return r
}

// expectServing checks that some nodes serve a version within a limit, which may be 0.
func (s *rolloutSite) expectServing(version string, limit time.Duration, nodes ...*nodetest.Node) {
	s.T.Helper()
	s.AwaitWithin(limit, "the version "+version, func() error {
		for _, n := range nodes {
			if got := n.Get("/"); got != version {
				return fmt.Errorf("%s responds %q", n, got)
			}
		}
		return nil
	})
}

// expectLoaded checks the numbers of the versions that some nodes have loaded, such as "1 2 1".
func (s *rolloutSite) expectLoaded(want string, nodes ...*nodetest.Node) {
	s.T.Helper()
	loaded := regexp.MustCompile(`shared configuration: loaded version (\d+)`)
	for _, n := range nodes {
		var numbers []string
		for _, match := range loaded.FindAllStringSubmatch(n.Log(), -1) {
			numbers = append(numbers, match[1])
		}
		if got := strings.Join(numbers, " "); got != want {
			s.T.Errorf("%s has loaded the versions %s, want %s", n, got, want)
		}
	}
}
