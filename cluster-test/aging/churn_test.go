package aging

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

const (
	poolSize       = 3
	restartProgram = "/usr/local/bin/restart-app"
	// Rounds are numbered from here, so that all names have the same length.
	firstNumber = 1000
)

// siteTemplate has the lasting upstream "app", whose servers change, and a site that each round replaces.
const siteTemplate = `http {
	access_log off;
	resolver 127.0.0.53 valid=INTERVAL ipv6=off;
	upstream app {
		zone app 64k sync;
		server app.test service=http resolve max_conns=100;
		sticky cookie srv;
		drain_removed 20s;
		health_check uri=/health interval=INTERVAL;
		outlier_detection;
	}
	upstream SITE {
		zone SITE 64k;
		server SITE.test service=http resolve;
		server HOST:PORT resolve;
		sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone=SITE-sessions:64k sync;
		drain_removed 20s;
		health_check uri=/health interval=INTERVAL;
	}
	server {
		listen 80;
		location / { proxy_pass http://app; }
		location = /metrics { metrics; }
		location /SITE/ { status_zone SITE; proxy_pass http://SITE/; }
	}
	server { listen 80; server_name SITE.example; status_zone SITE; return 204; }
}`

// site is a cluster with a shared configuration, in which everything but the first nodes is replaced in each round.
type site struct {
	*nodetest.Cluster
	lasting        []*nodetest.Node
	lookupInterval time.Duration
	pool           []*nodetest.Backend
	newest         *nodetest.Backend
	name           string // of the round's site
}

func startSite(c *nodetest.Cluster, lookupInterval time.Duration) *site {
	s := &site{Cluster: c, lasting: slices.Clone(c.Nodes), lookupInterval: lookupInterval, newest: c.AddBackend("first")}
	for _, n := range c.Nodes {
		prepareNode(c, n)
		n.InstallHook(restartProgram, s.restartBackend)
	}
	c.Start("")
	s.name = fmt.Sprint("site", firstNumber)
	s.pool = s.startBackends()
	s.applyVersion(c.Nodes[0], "--now")
	s.awaitPool()
	return s
}

func prepareNode(c *nodetest.Cluster, n *nodetest.Node) {
	n.MainConf = "shared_config { local local; }"
	c.Must(os.Mkdir(n.Path("local"), 0o700))
}

// churn runs one round.
func (s *site) churn(round int) {
	via := s.lasting[round%len(s.lasting)]
	s.name = fmt.Sprint("site", firstNumber+round)
	visitor := s.addVisitor()
	s.replacePool(via)
	s.applyVersion(via, "--now")
	s.editServers(via)
	via.MustRun("upstream", "roll", "app", "--until-idle", "1s", "--", restartProgram, "{address}")
	s.applyVersion(via, "--watch", "1s")
	s.browse()
	via.Run("status")
	s.removeVisitor(visitor, round%2 == 0)
}

func (s *site) addVisitor() *nodetest.Node {
	n := s.AddNode()
	prepareNode(s.Cluster, n)
	n.Join = s.lasting
	n.Start()
	s.AwaitFormed()
	return n
}

func (s *site) removeVisitor(n *nodetest.Node, crashes bool) {
	if crashes {
		n.Kill()
		s.Await("the removal of "+n.Name, func() error { return run(s.lasting[0], "cluster", "remove", n.Name) })
	} else {
		n.MustRun("cluster", "leave")
		n.Quit()
	}
	n.Discard()
	s.AwaitFormed()
}

func run(n *nodetest.Node, args ...string) error {
	if code, output := n.Run(args...); code != 0 {
		return errors.New(output)
	}
	return nil
}

// startBackends starts a pool, and lists it in the DNS instead of the previous one.
func (s *site) startBackends() (pool []*nodetest.Backend) {
	for i := range poolSize {
		s.newest = s.newest.AddNeighbor(fmt.Sprint(s.name, "-", i))
		pool = append(pool, s.newest)
	}
	s.SetSRV("_http._tcp.app.test", pool...)
	s.SetSRV("_http._tcp."+s.name+".test", pool[1:]...)
	return pool
}

func (s *site) awaitPool() {
	var names []string
	for _, b := range s.pool {
		names = append(names, b.Name)
	}
	for _, n := range s.Running() {
		s.AwaitWithin(5*s.lookupInterval, "the new backends", func() error {
			time.Sleep(s.lookupInterval / 5) // fewer attempts are cheaper
			return n.CheckBackends(strings.Join(names, " "))
		})
	}
}

// replacePool acts like an autoscaler.
func (s *site) replacePool(via *nodetest.Node) {
	old := s.pool
	via.MustRun("upstream", "drain", "app", old[0].Addr, "--until-gone")
	via.MustRun("upstream", "drain", "app", old[1].Addr)
	s.pool = s.startBackends()
	s.awaitPool()
	for _, b := range old {
		b.Kill()
	}
	via.MustRun("upstream", "reset", "app", old[1].Addr, "--absent")
}

// applyVersion applies a configuration that no earlier one equals.
func (s *site) applyVersion(via *nodetest.Node, options ...string) {
	_, port, _ := strings.Cut(s.pool[0].Addr, ":")
	text := strings.NewReplacer(
		"SITE", s.name, "HOST", s.pool[0].HostName(), "PORT", port, "INTERVAL", fmt.Sprint(s.lookupInterval.Seconds(), "s"),
	).Replace(siteTemplate)
	path := via.WriteFile("site.conf", fmt.Sprintf("# %d\n%s", time.Now().UnixMilli(), text))
	via.MustRun(append([]string{"config", "apply", path}, options...)...)
}

// browse sends users through all nodes to both upstreams. One backend fails meanwhile.
func (s *site) browse() {
	s.pool[0].Failing.Store(true)
	defer s.pool[0].Failing.Store(false)
	for _, n := range s.Running() {
		for range poolSize {
			u := s.NewUser()
			for _, path := range []string{"/login", "/account", "/" + s.name + "/login", "/" + s.name + "/account"} {
				u.Get(n.Addr.String(), path)
			}
			u.Close()
		}
		n.Get("/metrics")
	}
}

func (s *site) editServers(via *nodetest.Node) {
	s.newest = s.newest.AddNeighbor(s.name + "-added")
	defer s.newest.Kill()
	_, port, _ := strings.Cut(s.newest.Addr, ":")
	for _, server := range []string{s.newest.Addr, s.newest.HostName() + ":" + port} {
		via.MustRun("upstream", "add", "app", server)
		via.MustRun("upstream", "set", "app", server, "weight=100")
		time.Sleep(time.Second) // simulated; the server gets a health check
		via.Get("/")
		via.MustRun("upstream", "drain", "app", server)
		via.MustRun("upstream", "remove", "app", server)
	}
}

func (s *site) restartBackend(_ context.Context, args []string) (output string, err error) {
	for _, b := range s.pool {
		if slices.Contains(args, b.Addr) {
			b.Kill()
			b.Start()
			return "", nil
		}
	}
	return "", fmt.Errorf("no backend has the address in %q", args)
}
