package traffic

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/idle"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

const (
	deploymentUsers = 200
	// deploymentIdleTime exceeds the users' pauses by enough for a slow machine.
	deploymentIdleTime = maxUserPause + 2*time.Second
)

// TestDeploymentsKeepLogins checks that users who pause between clicks lose no login and no request while weir's processes are
// replaced, with each sticky method. Its namesake in package simulation covers the changes that concern only the backends.
func TestDeploymentsKeepLogins(t *testing.T) {
	testtier.Timed(t)
	d := newDeploymentTest(t)
	defer d.startUsers()()
	d.awaitVisits()
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"cluster init and two joins", d.growToCluster},
		{"roll during an upgrade", d.rollDuringUpgrade},
	} {
		start := time.Now()
		step.run()
		d.awaitVisits()
		d.checkNothingLost()
		if t.Failed() {
			d.DumpLogs()
			t.Fatalf("the %s failed", step.name)
		}
		t.Logf("%s: %v", step.name, time.Since(start).Round(time.Second))
	}
	d.checkPlainRestartLosesLogins()
}

// deploymentTest is three nodes with a site for each sticky method.
type deploymentTest struct {
	*harness.Cluster
	dns        *dnstest.Server
	sites      []*stickySite
	nodesInUse atomic.Int32 // users go to this many of the nodes
}

// newDeploymentTest starts the backends and three standalone nodes.
func newDeploymentTest(t *testing.T) *deploymentTest {
	program.Require(t, "node")
	program.Require(t, "curl")
	program.RequireNodeModules(t, filepath.Join(harness.RepoRoot, "examples", "chat"))
	d := &deploymentTest{Cluster: harness.NewCluster(t, 3), dns: dnstest.Start(t)}
	d.sites = []*stickySite{
		{upstream: "cookie", sticky: "cookie srv_id expires=1h path=/"},
		{upstream: "route", sticky: "route $cookie_route"},
		{upstream: "learn", sticky: "learn create=$upstream_cookie_sid lookup=$cookie_sid zone=NAME-sessions:4m sync"},
	}
	for _, s := range d.sites {
		s.backends = startSRVTargets(t, d.dns, s.upstream)
		s.users = &siteUsers{host: s.upstream + ".test", pickNode: d.pickNode, visitsByPID: map[string]int{}}
	}
	for _, n := range d.Nodes {
		conf := program.KeepRoot() + `worker_processes 1; error_log error.log notice; pid weir.pid;
			http {
				access_log off;
				resolver ` + d.dns.Addr + `;
				map $http_upgrade $connection_upgrade { default upgrade; '' ''; }
				proxy_set_header Upgrade $http_upgrade;
				proxy_set_header Connection $connection_upgrade;`
		for _, s := range d.sites {
			conf += s.conf(n.Addr)
		}
		harness.WriteTree(t, n.Path(""), map[string]string{"weir.conf": conf + "\n}\n"})
		n.Start()
		n.AwaitOutput("servers up: 6 of 6", "status")
	}
	d.nodesInUse.Store(1)
	return d
}

func (d *deploymentTest) pickNode() string { return d.Nodes[rand.N(d.nodesInUse.Load())].Addr }

func (d *deploymentTest) startUsers() (stop func()) {
	ctx, cancel := context.WithCancel(d.T.Context())
	var users sync.WaitGroup
	for i := range deploymentUsers {
		users.Go(func() { d.sites[i%len(d.sites)].users.run(ctx) })
	}
	return func() {
		cancel()
		users.Wait()
	}
}

// awaitVisits waits until the visits in progress have ended, so that a lost login or a hanging request is noticed, and until the
// current process of every backend has served more users from login to logout.
func (d *deploymentTest) awaitVisits() {
	want := map[*loginBackend]int{}
	var inProgress []chan struct{}
	for _, s := range d.sites {
		inProgress = append(inProgress, s.users.visitsInProgress()...)
		for _, b := range s.backends {
			want[b] = s.users.visitsOn(b.pid()) + 5
		}
	}
	for _, ended := range inProgress {
		<-ended
	}
	for _, s := range d.sites {
		for _, b := range s.backends {
			if err := harness.WaitFor(d.T.Context(), func() error {
				if got := s.users.visitsOn(b.pid()); got < want[b] {
					return fmt.Errorf("%s: %s has had %d complete visits, want %d", s.upstream, b.addr, got, want[b])
				}
				return nil
			}); err != nil {
				d.T.Error(err)
				return
			}
		}
	}
}

// usage returns an upstream's figures once all nodes have reported them.
func (d *deploymentTest) usage(upstream string) (u idle.UpstreamUsage) {
	d.Await("the usage of "+upstream, func() (err error) {
		u, err = servers.UsageEndpoint.Call(d.T.Context(), &d.Nodes[0].Client().Client, admin.Params{"upstream": upstream})
		if err == nil && len(u.Unknown) > 0 {
			err = fmt.Errorf("it is incomplete: %q", u.Unknown)
		}
		return err
	})
	return u
}

func (d *deploymentTest) checkNothingLost() {
	for _, s := range d.sites {
		if failures := s.users.takeFailures(); len(failures) > 0 {
			d.T.Errorf("%s: %d visits failed, first:\n%v", s.upstream, len(failures), errors.Join(failures[:min(5, len(failures))]...))
		}
		if misses := d.usage(s.upstream).StickyMisses; len(misses) > 0 {
			d.T.Errorf("%s: sticky misses: %v", s.upstream, misses)
		}
	}
}

// growToCluster sends users to each further node as soon as its join command has returned.
func (d *deploymentTest) growToCluster() {
	setUp := func(n *harness.Node, command, arg string) {
		n.CLI("cluster", command, arg, "--node-name", n.Name, "--listen", n.Listen, "--data", n.Path("data"))
		n.AdoptNewProcess()
	}
	first := d.Nodes[0]
	setUp(first, "init", "shop")
	for _, n := range d.Nodes[1:] {
		setUp(n, "join", strings.Fields(first.CLI("cluster", "token", "--expires", "1h"))[0])
		d.nodesInUse.Add(1)
	}
	d.AwaitFormed()
}

// rollSites rolls all sites at once, each through another node. onRestart gets the number of each restart within its site, from 1.
func (d *deploymentTest) rollSites(onRestart func(number int)) {
	var rolls sync.WaitGroup
	for i, s := range d.sites {
		rolls.Go(func() { d.rollSite(s, d.Nodes[i], onRestart) })
	}
	rolls.Wait()
}

func (d *deploymentTest) rollSite(s *stickySite, via *harness.Node, onRestart func(number int)) {
	var restarts atomic.Int32
	oldPIDs := map[*loginBackend]int{}
	mux := http.NewServeMux()
	for _, b := range s.backends {
		oldPIDs[b] = b.pid()
		mux.HandleFunc("/"+b.addr.String(), func(http.ResponseWriter, *http.Request) {
			b.stop()
			onRestart(int(restarts.Add(1)))
			if err := b.start(); err != nil {
				d.T.Error(err)
			}
		})
	}
	supervisor := httptest.NewServer(mux)
	defer supervisor.Close()
	out, err := exec.CommandContext(d.T.Context(), d.Binary, "upstream", "roll", s.upstream, "-p", via.Path(""), "-c", "weir.conf",
		"--until-idle", deploymentIdleTime.String(), "--timeout", "90s",
		"--", "curl", "-fsS", "--noproxy", "*", supervisor.URL+"/{address}").CombinedOutput()
	if err != nil || int(restarts.Load()) != len(s.backends) {
		d.T.Errorf("%s: the roll ended with error %v after %d restarts:\n%s", s.upstream, err, restarts.Load(), out)
	}
	for b, pid := range oldPIDs {
		if b.pid() == pid {
			d.T.Errorf("%s: %s was not restarted", s.upstream, b.addr)
		}
	}
}

// rollDuringUpgrade upgrades all nodes between the first restart of a backend and the end of any roll.
func (d *deploymentTest) rollDuringUpgrade() {
	oldPIDs := d.CurrentPIDs()
	upgrade := sync.OnceFunc(func() { d.Nodes[0].CLI("cluster", "upgrade", "--binary", d.Binary, "--watch", "500ms") })
	var upgrading sync.WaitGroup
	d.rollSites(func(number int) {
		if number == 1 {
			upgrading.Go(upgrade)
		} else {
			upgrade() // waits for the first call
		}
	})
	upgrading.Wait()
	for i, n := range d.Nodes {
		n.AdoptNewProcess()
		if n.PID() == oldPIDs[i] {
			d.T.Errorf("%s was not upgraded", n.Name)
		}
	}
}

// checkPlainRestartLosesLogins is the control: both the users and weir's counters must notice a restart without a drain.
func (d *deploymentTest) checkPlainRestartLosesLogins() {
	for _, s := range d.sites {
		s.backends[0].stop()
		d.Await("a sticky miss of "+s.upstream, func() error {
			if misses := d.usage(s.upstream).StickyMisses; misses["failed"]+misses["unhealthy"] == 0 {
				return fmt.Errorf("the counts are %v", misses)
			}
			return nil
		})
		if err := s.backends[0].start(); err != nil {
			d.T.Fatal(err)
		}
		d.Await("a lost login of "+s.upstream, func() error {
			if !errors.Is(errors.Join(s.users.takeFailures()...), errLoginLost) {
				return errors.New("no user has noticed the restart")
			}
			return nil
		})
	}
}
