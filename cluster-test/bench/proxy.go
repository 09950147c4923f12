package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/cluster-test/process"
)

// setup is what a proxy's configuration depends on.
type setup struct {
	dir       string // for its files
	ssl       string // folder of KIND.crt, KIND.key and KIND.pem (both in one)
	port      int
	backends  [2]int // ports
	key       key
	h2        bool
	resume    bool // whether TLS sessions may be resumed
	realistic bool
	logged    bool
	cached    bool
	alone     bool
	gzip      int // level; 0: none
	relayed   bool
	spliced   bool // replies are long
	size      size // zero: the case tells
	udp       bool
	echoes    [2]int // ports of servers that answer datagrams

	many        bool // see conf_many.go, as for what follows
	edition     int  // of the configuration; each reply tells it
	checks      bool // servers are checked, where nginx would not know the directive
	full        bool // see benchCase
	clustered   bool
	tlsPort     int
	clusterPort int
	first       int    // port of the node that formed the cluster; 0: it is this one
	secret      string // file, of the cluster
	sync        bool   // limits count together
}

// proxy is a program under measure.
type proxy struct {
	name    string
	program string // a path, or a name in PATH
	version []string
	debian  string // the package to install
	conf    func(s setup) string
	args    func(conf string, s setup) []string
	env     []string
	reload  syscall.Signal
	fits    func(c benchCase) bool
	nodes   int  // of its cluster, see conf_nodes.go
	size    size // of its configuration, see conf_sizes.go
}

// proxies returns all programs that can be measured; nginx is what the others are compared with. before is another
// binary of weir, empty for none.
func proxies(weir, before string) []proxy {
	all := func(benchCase) bool { return true }
	simple := func(c benchCase) bool {
		return !c.realistic && !c.logged && !c.cached && !c.alone && c.gzip == 0 && !c.clustered && !c.sizes
	}
	haproxy := func(c benchCase) bool { return simple(c) && c.load != datagrams }
	// Caddy has no switch for session tickets, with which wrk spares itself and Caddy the handshake.
	caddy := func(c benchCase) bool { return simple(c) && !c.relayed && !c.many() && !(c.close && c.key != plain) }
	list := []proxy{
		{
			name: "nginx", program: "nginx", version: []string{"-v"}, debian: "nginx-light", conf: nginxConf, fits: all,
			args: func(conf string, s setup) []string {
				global := "daemon off; master_process off;"
				if s.many { // who reads it again needs a master
					global = "daemon off;"
				}
				return []string{"-p", s.dir, "-c", conf, "-g", global}
			},
			reload: syscall.SIGHUP,
		},
		{
			name: "weir", program: weir, version: []string{"-v"}, conf: weirConf, fits: all,
			args:   func(conf string, s setup) []string { return []string{"-p", s.dir, "-c", conf} },
			reload: syscall.SIGHUP,
		},
		{
			name: "haproxy", program: "haproxy", version: []string{"-v"}, debian: "haproxy", conf: haproxyConf, fits: haproxy,
			args: func(conf string, s setup) []string {
				if s.many {
					return []string{"-W", "-db", "-f", conf}
				}
				return []string{"-db", "-f", conf}
			},
			reload: syscall.SIGUSR2,
		},
		{
			name: "caddy", program: "caddy", version: []string{"version"}, debian: "caddy", conf: caddyConf, fits: caddy,
			args: func(conf string, _ setup) []string {
				return []string{"run", "--adapter", "caddyfile", "--config", conf}
			},
			env: []string{"GOMAXPROCS=1"},
		},
		floorProxy(),
	}
	if before != "" {
		other := list[1]
		other.name, other.program = "before", before
		list = slices.Insert(list, 2, other)
	}
	return list
}

// versionLine asks the program for its version; the first line of what it prints.
func (p proxy) versionLine() string {
	out, err := exec.Command(p.program, p.version...).CombinedOutput()
	if err != nil {
		return p.name + " (version unknown: " + err.Error() + ")"
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return p.name + ": " + strings.TrimPrefix(line, p.name+" version: ")
}

// instance is a proxy that runs.
type instance struct {
	*process.Process
	proxy proxy
	conf  string // its configuration, made of setup
	setup setup
	url   string // with the path of the case
	addr  string
	rate  float64 // requests a second of the last run of h2load

	others []*process.Process // nodes of its cluster
}

// start starts a proxy and waits until it answers.
func (p proxy) start(ctx context.Context, s setup, c benchCase, cpus string) (*instance, error) {
	in, err := p.launch(s, c, cpus)
	if err != nil {
		return nil, err
	}
	if err := in.Await(ctx, 30*time.Second, func() error { return answersOnce(in.addr, c) }); err != nil {
		in.stop()
		return nil, fmt.Errorf("%w%s", err, process.LastLines(filepath.Join(in.setup.dir, "logs", "error.log"), 5))
	}
	return in, nil
}

// launch writes the configuration of a case and starts the proxy pinned to CPUs.
func (p proxy) launch(s setup, c benchCase, cpus string) (*instance, error) {
	for port, need := range map[*int]int{&s.port: 1, &s.tlsPort: 1, &s.clusterPort: 2} {
		var err error
		if *port, err = freePorts(need); err != nil {
			return nil, err
		}
	}
	s.key, s.realistic, s.cached, s.alone, s.gzip = c.key, c.realistic, c.cached, c.alone, c.gzip
	s.resume, s.h2 = !c.close, c.streams > 0
	s.relayed, s.udp = c.relayed, c.load == datagrams
	s.many, s.edition, s.clustered = c.many(), 1, c.clustered
	s.full, s.sync, s.logged = c.full, c.nodes, c.logged
	s.size, s.spliced = p.size, c.path != "/1k"
	s.checks = s.many || s.full
	s.dir = filepath.Join(s.dir, p.name+"-"+c.name)
	if err := os.MkdirAll(filepath.Join(s.dir, "logs"), 0o755); err != nil {
		return nil, err
	}
	if s.clustered && s.first == 0 {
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
		Env: append(p.env, "XDG_DATA_HOME="+s.dir, "XDG_CONFIG_HOME="+s.dir, "HOME="+s.dir), Log: filepath.Join(s.dir, "output.log"),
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
	for _, other := range in.others {
		other.Stop(syscall.SIGKILL, 3*time.Second) // nobody is to take over from all of them in turn
	}
}

// freePorts finds one or two ports in a row that nobody uses. Two are looked for below those that Linux gives to connections: after
// a case with many, every other of these is taken for a minute.
func freePorts(n int) (int, error) {
	if n == 1 {
		return freePort()
	}
	free := func(port int) bool {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		return err == nil && l.Close() == nil
	}
	for range 100 {
		if port := 10_000 + rand.IntN(1999); free(port) && free(port+1) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("there are no two free ports in a row")
}

// freePort asks the kernel for a port of 127.0.0.1 that nobody uses.
func freePort() (int, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, fmt.Errorf("looking for a free port: %w", err)
	}
	defer listener.Close()
	return listener.Addr().(*net.TCPAddr).Port, nil
}
