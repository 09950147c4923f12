package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/process"
)

// setup holds the parameters of a proxy's configuration.
type setup struct {
	dir        string // the proxy's working directory
	ssl        string // directory of KIND.crt, KIND.key and the combined KIND.pem
	port       int
	backends   [2]int // ports
	key        keyType
	h2, h3     bool
	resume     bool // whether TLS sessions may be resumed
	realistic  bool
	logged     bool
	cached     bool
	noUpstream bool
	gzip       int // level; 0 for none
	relayed    bool
	spliced    bool     // responses are large enough to splice
	size       confSize // if zero, the case decides
	udp        bool
	echoPorts  [2]int // ports of the UDP backends

	workers, conns int
	untuned        bool // see untunedHTTPBlock
	site           siteKind
	appPort        int // of "bench app"

	fastcgi, keepConn bool
	fastcgiPorts      [2]int

	sites   int // see scale_sites.go
	siteTLS bool
	metrics bool // the first site has a metrics location, which nginx does not have

	largeConf    bool // see conf_large.go, also for the next fields
	revision     int  // configuration revision, sent in every response
	healthChecks bool // enable health_check, which nginx does not have
	full         bool // see benchCase
	clustered    bool
	tlsPort      int
	clusterPort  int
	seedPort     int    // cluster port of the first node; 0 on that node
	secret       string // path of the cluster secret
	sync         bool   // rate limits, or the load of balancedPorts, are cluster-wide

	balancedPorts []int // of the upstream servers in conf_balance.go
	maxConns      int

	provider                 *oidctest.Server // nil unless a case needs it
	varyLogin, requiresLogin bool             // see oidc.go
}

// proxy is a program to benchmark.
type proxy struct {
	name          string
	program       string // a path, or a name in PATH
	version       []string
	debianPackage string
	conf          func(s setup) string
	args          func(conf string, s setup) []string
	env           []string
	reload        syscall.Signal
	supports      func(c benchCase) bool
	nodes         int      // cluster size; see conf_nodes.go
	clustered     bool     // the nodes form a cluster, whatever the case says
	sync          bool     // the upstream zone has sync
	size          confSize // configuration size; see conf_sizes.go
	requiresLogin bool     // see oidc.go
}

func (p proxy) isWeir() bool { return p.name == "weir" || p.name == "before" }

// proxies returns all programs that can be benchmarked; nginx is the reference. before is an optional second weir
// binary.
func proxies(weir, before string) []proxy {
	all := func(benchCase) bool { return true }
	portable := func(c benchCase) bool { return c.load != http3Load && c.nodes == 0 && !c.varyLogin }
	nginx := func(c benchCase) bool { return portable(c) && c.maxConns == 0 } // it has no queue
	simple := func(c benchCase) bool {
		if c.load == scale || c.varyLogin {
			return false
		}
		return !c.realistic && !c.logged && !c.cached && !c.noUpstream && c.gzip == 0 && !c.clustered && !c.varySize && !c.fastcgi && c.site == plainProxy
	}
	haproxy := func(c benchCase) bool {
		return c.site == webSockets || (simple(c) && portable(c) && c.load != datagrams)
	}
	// Caddy cannot disable session tickets, so wrk would resume sessions instead of doing full handshakes.
	caddy := func(c benchCase) bool {
		if c.loadsAllNodes() {
			return false
		}
		manyConns := c.load == population || c.load == bursts
		return simple(c) && c.workers == 0 && !manyConns && !c.relayed && !c.usesLargeConf() && !(c.close && c.key != plain)
	}
	list := []proxy{
		{
			name: "nginx", program: "nginx", version: []string{"-v"}, debianPackage: "nginx-light", conf: nginxConf, supports: nginx,
			args: func(conf string, s setup) []string {
				global := "daemon off; master_process off;"
				if s.largeConf || s.sites > 0 || s.workers > 1 { // reloading and several workers need a master process
					global = "daemon off;"
				}
				return []string{"-p", s.dir, "-c", conf, "-g", global}
			},
			reload: syscall.SIGHUP,
		},
		{
			name: "weir", program: weir, version: []string{"-v"}, conf: weirConf, supports: all,
			args:   func(conf string, s setup) []string { return []string{"-p", s.dir, "-c", conf} },
			reload: syscall.SIGHUP,
		},
		{
			name: "haproxy", program: "haproxy", version: []string{"-v"}, debianPackage: "haproxy", conf: haproxyConf, supports: haproxy,
			args: func(conf string, s setup) []string {
				if s.largeConf {
					return []string{"-W", "-db", "-f", conf}
				}
				return []string{"-db", "-f", conf}
			},
			reload: syscall.SIGUSR2,
		},
		{
			name: "caddy", program: "caddy", version: []string{"version"}, debianPackage: "caddy", conf: caddyConf, supports: caddy,
			args: func(conf string, _ setup) []string {
				return []string{"run", "--adapter", "caddyfile", "--config", conf}
			},
			env: []string{"GOMAXPROCS=1"},
		},
		baselineProxy(),
	}
	if before != "" {
		other := list[1]
		other.name = "before"
		other.program = before
		list = slices.Insert(list, 2, other)
	}
	return list
}

// versionLine returns the first line of the program's version output.
func (p proxy) versionLine() string {
	out, err := exec.Command(p.program, p.version...).CombinedOutput()
	if err != nil {
		return p.name + " (version unknown: " + err.Error() + ")"
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return p.name + ": " + strings.TrimPrefix(line, p.name+" version: ")
}

// instance is a running proxy.
type instance struct {
	*process.Process
	proxy proxy
	conf  string // path of the configuration generated from setup
	setup setup
	url   string // includes the case's path
	addr  string
	rate  float64 // requests per second in the last h2load run

	otherNodes []*instance // the rest of its cluster
}

// addrs returns the addresses of all nodes.
func (in *instance) addrs() []string {
	list := []string{in.addr}
	for _, other := range in.otherNodes {
		list = append(list, other.addr)
	}
	return list
}

// start starts a proxy and waits until it responds.
func (p proxy) start(ctx context.Context, s setup, c benchCase, cpus string) (*instance, error) {
	in, err := p.launch(s, c, cpus)
	if err != nil {
		return nil, err
	}
	if p.requiresLogin { // logIn waits for it
		return in, nil
	}
	if err := in.AwaitReady(ctx, 30*time.Second, func() error { return probe(in.addr, c) }); err != nil {
		in.stop()
		return nil, fmt.Errorf("%w%s", err, process.LastLines(filepath.Join(in.setup.dir, "logs", "error.log"), 5))
	}
	return in, nil
}

// launch writes the case's configuration and starts the proxy pinned to cpus.
func (p proxy) launch(s setup, c benchCase, cpus string) (*instance, error) {
	first, err := freePorts(4) // the cluster needs two
	if err != nil {
		return nil, err
	}
	s.port = first
	s.tlsPort = first + 1
	s.clusterPort = first + 2
	s.key = c.key
	s.realistic = c.realistic
	s.cached = c.cached
	s.noUpstream = c.noUpstream
	s.gzip = c.gzip
	s.fastcgi = c.fastcgi
	s.keepConn = c.keepConn
	s.site = c.site
	s.workers = c.workers
	s.conns = c.conns
	s.untuned = c.load == bursts
	if c.workers > 1 {
		cpus = fmt.Sprintf("0-%d", runtime.NumCPU()-1)
	}
	s.resume = !c.close
	s.h2 = c.streams > 0
	s.h3 = c.load == http3Load
	s.relayed = c.relayed
	s.udp = c.load == datagrams
	s.largeConf = c.usesLargeConf()
	s.sites = c.sites
	s.siteTLS = c.siteTLS
	s.metrics = p.name != "nginx"
	s.revision = 1
	s.clustered = c.clustered || p.clustered
	s.full = c.full
	s.sync = c.varyNodes || p.sync
	s.maxConns = c.maxConns
	if c.loadsAllNodes() && s.balancedPorts == nil {
		s.balancedPorts = s.backends[:]
	}
	s.logged = c.logged
	s.size = p.size
	s.varyLogin = c.varyLogin
	s.requiresLogin = p.requiresLogin
	s.spliced = c.path != "/1k"
	s.healthChecks = s.largeConf || s.full
	s.dir = filepath.Join(s.dir, p.name+"-"+c.name)
	if err := os.MkdirAll(filepath.Join(s.dir, "logs"), 0o755); err != nil {
		return nil, err
	}
	if s.clustered && s.seedPort == 0 {
		if err := s.writeSecret(); err != nil {
			return nil, err
		}
	}
	conf := filepath.Join(s.dir, p.name+".conf")
	if err := os.WriteFile(conf, []byte(p.conf(s)), 0o644); err != nil {
		return nil, err
	}
	proc, err := process.Start(process.Options{
		Name: p.name, Program: "taskset", Args: append([]string{"-c", cpus, p.program}, p.args(conf, s)...),
		Env: append(p.env, "XDG_DATA_HOME="+s.dir, "XDG_CONFIG_HOME="+s.dir, "HOME="+s.dir), LogFile: filepath.Join(s.dir, "output.log"),
	})
	if err != nil {
		return nil, err
	}
	in := &instance{Process: proc, proxy: p, conf: conf, setup: s, addr: fmt.Sprintf("127.0.0.1:%d", s.port)}
	in.url = "http://" + in.addr + c.path
	if c.key != plain {
		in.url = "https://" + in.addr + c.path
	}
	return in, nil
}

func (in *instance) stop() {
	in.Stop(syscall.SIGTERM, 3*time.Second)
	for _, other := range in.otherNodes {
		other.Stop(syscall.SIGKILL, 3*time.Second) // avoid one failover per node
	}
}

// freePorts returns the first of n consecutive free ports. They are below the ephemeral range, where the kernel could
// reassign one before the proxy binds it, and where a case with many connections leaves every second port in use.
func freePorts(n int) (int, error) {
	free := func(port int) bool {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		return err == nil && l.Close() == nil
	}
	for range 100 {
		first := 10_000 + rand.IntN(2000-n)
		found := 0
		for found < n && free(first+found) {
			found++
		}
		if found == n {
			return first, nil
		}
	}
	return 0, fmt.Errorf("found no %d consecutive free ports", n)
}

// freePort returns a free port on 127.0.0.1, chosen by the kernel.
func freePort() (int, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, fmt.Errorf("looking for a free port: %w", err)
	}
	defer listener.Close()
	return listener.Addr().(*net.TCPAddr).Port, nil
}
