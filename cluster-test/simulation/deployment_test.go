package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/idle"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/feature/servers"
)

const (
	deploymentUsers = 8
	// A visit consists of a login and three clicks, with pauses.
	maxClickPause      = time.Second
	maxVisitTime       = 4 * maxClickPause
	deploymentIdleTime = 2 * maxClickPause
)

// deployedSite has the upstreams "app" and "next", whose servers are SRV targets, and users who come and go.
type deployedSite struct {
	*nodetest.Cluster
	backends []*nodetest.Backend // those that should get new users
	canaries []*nodetest.Backend

	mu       sync.Mutex
	visits   map[string]int // complete ones, by backend
	failures []string
}

func TestDeploymentsKeepLogins(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, sticky := range map[string]string{
		"cookie": "cookie srv expires=1h path=/",
		"route":  "route $cookie_route",
		"learn":  "learn create=$upstream_cookie_sid lookup=$cookie_sid zone=NAME-sessions:1m sync",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 3, func(c *nodetest.Cluster) {
				s := startDeployedSite(c, sticky)
				for range deploymentUsers {
					defer repeatInBackground(time.Millisecond, s.visit)()
					time.Sleep(maxVisitTime / deploymentUsers)
				}
				s.roll()
				s.checkNothingLost("roll")
				s.replaceSRVTargets()
				s.checkNothingLost("replacement of the SRV targets")
				s.release()
				s.checkNothingLost("release")
				s.checkCrashIsNoticed()
			})
		})
	}
}

func startDeployedSite(c *nodetest.Cluster, sticky string) *deployedSite {
	s := &deployedSite{Cluster: c, visits: map[string]int{}}
	s.backends = s.publishTargets("app", "old")
	s.canaries = s.publishTargets("next", "canary")
	upstream := `upstream NAME { zone NAME 64k; server NAME.test service=http resolve; drain_removed 10m;
		health_check uri=/health interval=3s; release_key $cookie_user; sticky ` + sticky + "; }"
	c.Start("resolver " + nodetest.NameServer + " ipv6=off; " +
		strings.ReplaceAll(upstream, "NAME", "app") + strings.ReplaceAll(upstream, "NAME", "next") + nodetest.ProxyToApp)
	c.AwaitBackends("old1 old2")
	return s
}

// publishTargets starts two backends, and makes them the only SRV targets of an upstream.
func (s *deployedSite) publishTargets(upstream, prefix string) []*nodetest.Backend {
	targets := []*nodetest.Backend{s.AddBackend(prefix + "1"), s.AddBackend(prefix + "2")}
	s.SetSRV("_http._tcp."+upstream+".test", targets...)
	return targets
}

// visit sends each request of a new user to a random node.
func (s *deployedSite) visit() {
	u := s.NewUser()
	defer u.Close()
	u.Cookies["user"] = strconv.Itoa(rand.Int())
	get := func(path string) string { return u.Get(s.Nodes[rand.N(len(s.Nodes))].Addr.String(), path) }
	backend := get("/login")
	var failure string
	for range 3 {
		time.Sleep(maxClickPause - rand.N(maxClickPause/2))
		if got := get("/account"); got != backend || u.Cookies[nodetest.SessionCookie] == "" {
			failure = fmt.Sprintf("a user of %s gets %q", backend, got)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if failure != "" {
		s.failures = append(s.failures, failure)
	} else {
		s.visits[backend]++
	}
}

// usage returns an upstream's statistics once all nodes have reported them.
func (s *deployedSite) usage(upstream string) (u idle.UpstreamUsage) {
	s.Await("the usage of "+upstream, func() (err error) {
		u, err = servers.UsageEndpoint.Call(s.T.Context(), &s.Nodes[0].Client().Client, admin.Params{"upstream": upstream})
		if err == nil && len(u.Unknown) > 0 {
			err = fmt.Errorf("it is incomplete: %q", u.Unknown)
		}
		return err
	})
	return u
}

// checkNothingLost waits until the visits in progress have ended, and each backend has served another one.
func (s *deployedSite) checkNothingLost(step string) {
	s.T.Helper()
	s.mu.Lock()
	clear(s.visits)
	s.mu.Unlock()
	time.Sleep(maxVisitTime)
	s.Await("visits after the "+step, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.failures) > 0 {
			s.T.Fatalf("the %s has failed %d visits; first: %s", step, len(s.failures), s.failures[0])
		}
		if slices.ContainsFunc(s.backends, func(b *nodetest.Backend) bool { return s.visits[b.Name] == 0 }) {
			return fmt.Errorf("the counts are %v", s.visits)
		}
		return nil
	})
	for _, upstream := range []string{"app", "next"} {
		if misses := s.usage(upstream).StickyMisses; len(misses) > 0 {
			s.T.Fatalf("after the %s, %s has the sticky misses %v", step, upstream, misses)
		}
	}
}

func (s *deployedSite) roll() {
	const program = "/usr/local/bin/restart-app"
	restarts := map[string]int{}
	s.Nodes[0].InstallHook(program, func(_ context.Context, args []string) (string, error) {
		for _, b := range s.backends {
			if b.Addr == args[0] {
				restarts[b.Name]++
				b.Kill()
				time.AfterFunc(500*time.Millisecond, b.Start) // "systemctl restart" returns before the program listens
			}
		}
		return "", nil
	})
	out := s.Nodes[0].MustRun("upstream", "roll", "app", "--until-idle", deploymentIdleTime.String(), "--timeout", "90s", "--", program, "{address}")
	if restarts["old1"] != 1 || restarts["old2"] != 1 {
		s.T.Fatalf("the restarts are %v:\n%s", restarts, out)
	}
}

// replaceSRVTargets replaces all targets in one DNS answer, and stops each old one when weir reports it as idle.
func (s *deployedSite) replaceSRVTargets() {
	old := s.backends
	s.backends = s.publishTargets("app", "new")
	for _, b := range old {
		s.Await(b.Name+" to be removed and idle", func() error {
			u := s.usage("app")
			if server := u.Server(b.Addr); server == nil || !server.Removed || !server.IsIdleFor(deploymentIdleTime) {
				return fmt.Errorf("its usage is %+v", server)
			}
			return nil
		})
		b.Kill()
	}
}

// release moves the users to "next", and stops the former backends after the promotion.
func (s *deployedSite) release() {
	s.Nodes[0].MustRun("release", "start", "app", "--to", "next", "--steps", "50,100", "--interval", "1s",
		"--min-requests", "5", "--until-idle", deploymentIdleTime.String())
	s.Await("the promotion", func() error {
		list, err := s.Nodes[0].Client().CanaryReleases(s.T.Context())
		if err == nil && list[0].State != release.Promoted {
			err = fmt.Errorf("the release is %s: %s; %s", list[0].State, list[0].LastLogEntry().Text, list[0].Waiting)
		}
		return err
	})
	for _, b := range s.backends {
		b.Kill()
	}
	s.backends = s.canaries
}

// checkCrashIsNoticed is the control: both a user and weir's counters must notice a stop without a drain.
func (s *deployedSite) checkCrashIsNoticed() {
	u := s.LogIn(1)[0]
	s.backends[slices.IndexFunc(s.backends, func(b *nodetest.Backend) bool { return b.Name == u.Backend })].Kill()
	if got := u.Get(s.Nodes[0].Addr.String(), "/account"); !strings.HasPrefix(got, "401") {
		s.T.Errorf("the user of a killed backend gets %q", got)
	}
	if misses := s.usage("next").StickyMisses; misses["failed"]+misses["unhealthy"] == 0 {
		s.T.Errorf("the sticky misses are %v", misses)
	}
}

func TestServerIsNotIdleWhileNodeIsCutOff(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		b := c.AddBackend("a")
		c.Start("upstream app { zone app 64k; server " + b.Addr + "; }" + nodetest.ProxyToApp)
		cutOff := c.Follower()
		via := c.Leader()
		c.Partition(cutOff)
		defer repeatInBackground(500*time.Millisecond, func() { cutOff.Get("/") })()
		exitCode, output := via.Run("upstream", "drain", "app", b.Addr, "--until-idle", "2s", "--timeout", "10s")
		if exitCode != 1 || !strings.Contains(output, "node "+cutOff.Name+" does not respond") {
			c.T.Errorf("exit code %d: %s", exitCode, output)
		}
	})
}
