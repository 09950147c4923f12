package repository

import (
	"fmt"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// hostBypass is a way to reach the real machine without a host.Host. Its text says what to do instead.
type hostBypass string

const (
	usesNetwork hostBypass = "listen, dial and resolve through host.Host, and make HTTP requests with host.NewHTTPTransport"
	runsProgram hostBypass = "run programs with Host.RunHook"
	usesFiles   hostBypass = "use the data directory through host.Host"
	omitsHost   hostBypass = "pass on the node's host.Host; the zero value is the real machine"
)

// hostExceptionTable has the reason for each bypass in a file or package.
type hostExceptionTable map[hostBypass]map[string]string

// hostExceptions lists the code that may bypass the boundary.
func hostExceptions() hostExceptionTable {
	const (
		privsep     = "privilege separation needs real processes"
		upgrade     = "an upgrade needs real processes"
		kernel      = "it uses an interface of the kernel"
		otherFiles  = "its files are outside the data directory"
		socketFile  = "it handles the file of the control socket"
		offline     = "it compiles a configuration offline"
		command     = "a command uses the data directory without a running node"
		realSockets = "a simulated machine has no such sockets"
		trial       = "it belongs to the trial load in a real process"
	)
	return hostExceptionTable{
		usesNetwork: {
			"lb/quicserver":             upgrade,
			"node/process/privsep":      privsep,
			"node/failover/vip/ping.go": kernel,
		},
		runsProgram: {
			"discovery/kube/plugin.go": "a kubeconfig's credential plugin needs the user's terminal",
			"node/process/privsep":     privsep,
			"node/process/upgrade":     upgrade,
		},
		usesFiles: {
			"consensus/boltstore.go":            "bbolt needs an *os.File; the store calls Host.AccessDisk first",
			"discovery/kube":                    otherFiles,
			"node/bundle":                       otherFiles,
			"node/cluster/resources.go":         otherFiles,
			"node/configcheck":                  otherFiles,
			"node/control":                      socketFile,
			"node/control.go":                   socketFile,
			"node/defaultpaths.go":              otherFiles,
			"node/feature/acme/acmedns/hook.go": otherFiles,
			"node/feature/audit/output.go":      otherFiles,
			"node/locate.go":                    otherFiles,
			"node/log.go":                       otherFiles,
			"node/memory.go":                    kernel,
			"node/process/pidfile":              otherFiles,
			"node/preflight/traffic.go":         kernel,
			"node/process/privsep":              privsep,
			"node/setup":                        "it prepares the files of a node that does not run yet",
			"node/signal.go":                    otherFiles,
			"node/process/upgrade":              upgrade,
			"node/validate.go":                  kernel,
			"node/viewergroup.go":               socketFile,
			"node/failover/vip/hookprogram.go":  otherFiles,
		},
		omitsHost: {
			"consensus/lastgood.go":        command,
			"consensus/remote.go":          command,
			"consensus/store.go":           "the store is checked in a process of its own",
			"lb/cache/store/filesystem.go": otherFiles,
			"lb/datagram/listener.go":      realSockets,
			"lb/listen/deferral.go":        realSockets,
			"node/transport/identity.go":   command,
			"node/control/handover.go":     upgrade,
			"node/ingress/options.go":      offline,
			"node/preflight/subprocess.go": trial,
			"node/process/privsep":         privsep,
		},
	}
}

// checkHostBoundary keeps the control plane behind host.Host. Code that bypasses it would use the real machine in a simulation.
func checkHostBoundary(t *testing.T, h repository) {
	for _, problem := range hostBoundaryProblems(h, hostExceptions()) {
		t.Error(problem)
	}
}

func hostBoundaryProblems(h repository, exceptions hostExceptionTable) (problems []string) {
	type exception struct {
		bypass hostBypass
		path   string
	}
	used := map[exception]bool{}
	findHostBypasses(h, func(s sourceFile, line int, bypass hostBypass) {
		switch {
		case bypass == usesFiles && strings.HasPrefix(s.path, "lb/"): // the data plane has no data directory
		case exceptions[bypass][s.dir] != "":
			used[exception{bypass, s.dir}] = true
		case exceptions[bypass][s.path] != "":
			used[exception{bypass, s.path}] = true
		default:
			problems = append(problems, fmt.Sprintf("%s:%d: %s", s.path, line, bypass))
		}
	})
	for bypass, reasons := range exceptions {
		for path := range reasons {
			if !used[exception{bypass, path}] {
				problems = append(problems, fmt.Sprintf("remove %s from hostExceptions: it needs no exception from %q", path, bypass))
			}
		}
	}
	slices.Sort(problems)
	return slices.Compact(problems)
}

// hostRuleSample returns a repository with one file, whose last function has the given body.
func hostRuleSample(t *testing.T, dir, body string) repository {
	t.Helper()
	const header = `package p
import ("crypto/tls"; "net"; "net/http"; "os"; "os/exec"; sys "os"; "github.com/miekg/dns")
import ("` + module + `internal/hook"; "` + module + `internal/host")
type Options struct { Name string; Host host.Host }
`
	h := repository{fset: token.NewFileSet()}
	file, err := parser.ParseFile(h.fset, "p.go", header+"func f(command hook.Command) { "+body+" }", parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	h.files = []sourceFile{{path: dir + "/p.go", dir: dir, ast: file}}
	return h
}

func TestHostRuleFindsBypasses(t *testing.T) {
	t.Parallel()
	for want, bodies := range map[hostBypass][]string{
		usesNetwork: {
			"net.Listen(n, a)", "net.ListenPacket(n, a)", "dial := net.DialUDP", "net.LookupHost(a)", "net.ResolveUDPAddr(n, a)",
			"use(net.DefaultResolver)", "net.InterfaceAddrs()", "new(net.ListenConfig)",
			"var d net.Dialer; d.Dial(n, a)", "use((&net.Dialer{}).DialContext)", "d := net.Dialer{}; d.DialContext(ctx, n, a)",
			"h.Dialer(net.Dialer{Resolver: net.DefaultResolver})", "use(&net.Resolver{PreferGo: true})", "tls.Dial(n, a, nil)",
			"dns.Exchange(m, a)", "(&dns.Client{}).ExchangeContext(ctx, m, a)", "c := new(dns.Client); c.Dial(a)",
			"use(&http.Transport{DialContext: h.Dial})", "new(http.Transport)", "var c http.Client", "use(http.Client{Timeout: 1})",
			"http.Get(a)", "http.Post(a, b, c)", "http.DefaultClient.Do(r)", "use(http.DefaultTransport)", "server.ListenAndServe()",
		},
		runsProgram: {"exec.CommandContext(ctx, a)", "hook.Command{}.Run(ctx)", "command.Run(ctx)", "var c hook.Command; c.Run(ctx)"},
		usesFiles:   {"os.ReadFile(a)", "use(os.Stat)", `sys.Remove("/data/a")`},
		omitsHost:   {"use(host.Host{})", "var h host.Host", "use(Options{Name: a})"},
		"": {
			"h.Dialer(net.Dialer{Timeout: 1})", "var l net.Listener", "use(&net.Resolver{Dial: h.Dial})", "var t *http.Transport",
			"use(&http.Client{Transport: t})", "c := dns.Client{}; c.ExchangeWithConn(m, conn)", "h.RunHook(ctx, hook.Command{})",
			"tasks.Run(f)", "os.Getenv(a)", `os.ReadFile("/proc/" + a)`, "os.Open(os.DevNull)", "use(Options{Host: h})",
			"net := other; net.Dial(a)",
		},
	} {
		for _, body := range bodies {
			problems := hostBoundaryProblems(hostRuleSample(t, "node", body), nil)
			if _, got, _ := strings.Cut(strings.Join(problems, "\n"), ": "); got != string(want) {
				t.Errorf("%s: got %q, want %q", body, problems, want)
			}
		}
	}
}

func TestHostRuleExceptions(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		dir, body, mayUseFiles string
		wantProblems           int
	}{
		{dir: "node", body: "os.Open(a)", mayUseFiles: "node"},
		{dir: "node", body: "os.Open(a)", mayUseFiles: "node/p.go"},
		{dir: "node", body: "os.Open(a); net.Dial(n, a)", mayUseFiles: "node", wantProblems: 1},
		{dir: "node", mayUseFiles: "node", wantProblems: 1},
		{dir: "node/sub", body: "os.Open(a)", mayUseFiles: "node", wantProblems: 2},
		{dir: "lb", body: "os.Open(a); net.Dial(n, a)", wantProblems: 1},
		{dir: "cmd/weir", body: "net.Dial(n, a)"},
	} {
		exceptions := hostExceptionTable{}
		if test.mayUseFiles != "" {
			exceptions[usesFiles] = map[string]string{test.mayUseFiles: "a reason"}
		}
		if got := hostBoundaryProblems(hostRuleSample(t, test.dir, test.body), exceptions); len(got) != test.wantProblems {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
