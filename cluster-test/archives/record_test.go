package archives

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/control"
)

// The environment of the test within its namespaces.
const (
	archiveVariable = "WEIR_ARCHIVE_PATH"
	weirVariable    = "WEIR_ARCHIVE_WEIR"
	pebbleVariable  = "WEIR_ARCHIVE_PEBBLE"
)

// TestRecordArchive records the archive of the working tree's version. It needs unshare, ip, and root or user namespaces.
func TestRecordArchive(t *testing.T) {
	program.SkipUnlessArchiving(t)
	testtier.Slow(t)
	path := os.Getenv(archiveVariable)
	if path == "" {
		recordInNamespaces(t)
		return
	}
	createNetwork(t)
	r := &recorder{t: t, dir: "/run/sites", binary: os.Getenv(weirVariable)}
	r.startServices()
	r.recordSites()
	writeArchive(t, r.dir, path)
}

// recordInNamespaces runs the test again with a network, mounts and processes of its own.
func recordInNamespaces(t *testing.T) {
	weir := testbuild.Weir(t)
	banner, err := exec.Command(weir, "-v").CombinedOutput()
	must(t, err)
	path := filepath.Join("testdata", regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(string(banner))+archiveSuffix)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("%s exists, and an archive is never recorded again", path)
	}
	const reaper = `"$@"; exit $?` // the shell adopts the new process of an upgrade
	cmd := exec.Command("unshare", "--map-root-user", "--net", "--mount", "--pid", "--mount-proc", "--kill-child",
		"sh", "-c", reaper, "sh", os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=10m")
	cmd.Env = append(os.Environ(), archiveVariable+"="+path, weirVariable+"="+weir, pebbleVariable+"="+testbuild.Tool(t, "pebble"))
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	fmt.Println("recorded", path)
}

// createNetwork connects a network namespace for each node to a bridge, which has the addresses of the gateway and the services.
func createNetwork(t *testing.T) {
	const script = `mount -t tmpfs tmpfs /run
		ip link set lo up
		ip link add lan up type bridge
		ip address add 10.77.0.1/24 dev lan
		ip address add ` + servicesAddr + `/24 dev lan
		for i in 1 2 3; do
			ip netns add n$i
			ip link add to-n$i up master lan type veth peer name eth0 netns n$i
			ip -n n$i address add 10.77.0.$((i + 2))/24 dev eth0
			ip -n n$i link set lo up
			ip -n n$i link set eth0 up
			ip -n n$i route add default via 10.77.0.1
		done`
	if output, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}

// recorder runs the sites of a release, one at a time, and the services that they use.
type recorder struct {
	t        *testing.T
	dir      string
	binary   string
	dns      *dnstest.Server
	provider *oidctest.Server
	caFile   string // the certificate of the ACME server
}

func (r *recorder) startServices() {
	t := r.t
	serveBackends(t, host.Host{}, true)
	udp, err := net.ListenPacket("udp", servicesAddr+":53")
	must(t, err)
	r.dns = dnstest.Serve(t, udp, r.listen(":53"))
	var consul registry.Server
	consul.SetEndpoints(consulEndpoint("b"), consulEndpoint("c"))
	serve(t, host.Host{}, servicesAddr+":8500", &consul)
	r.provider, err = oidctest.Serve(r.listen(":9443"), t.TempDir())
	must(t, err)
	t.Cleanup(r.provider.Close)
	r.listen(":80") // the CA's validation of a name with this address hangs

	dir := t.TempDir()
	r.writeKeyPair(dir, "pebble", servicesAddr)
	r.caFile = filepath.Join(dir, "pebble.crt")
	const format = `{"pebble": {"listenAddress": "%s:14000", "certificate": %q, "privateKey": %q, "httpPort": 80, "tlsPort": 443,
		"keyAlgorithm": "ecdsa", "profiles": {"default": {"validityPeriod": 7776000}}}}`
	conf := fmt.Sprintf(format, servicesAddr, r.caFile, filepath.Join(dir, "pebble.key"))
	must(t, os.WriteFile(filepath.Join(dir, "pebble.json"), []byte(conf), 0o600))
	pebble, err := process.Start(process.Options{
		Name:    "pebble",
		Program: os.Getenv(pebbleVariable),
		Args:    []string{"-config", filepath.Join(dir, "pebble.json"), "-dnsserver", servicesAddr + ":53"},
		Env:     []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"},
		LogFile: filepath.Join(dir, "output"),
	})
	must(t, err)
	t.Cleanup(func() { pebble.Stop(syscall.SIGKILL, time.Minute) })
}

func (r *recorder) listen(port string) net.Listener {
	l, err := net.Listen("tcp", servicesAddr+port)
	must(r.t, err)
	r.t.Cleanup(func() { l.Close() })
	return l
}

func (r *recorder) writeKeyPair(dir, name string, hosts ...string) {
	pair, err := selfsigned.Generate(selfsigned.ECDSA, hosts...)
	must(r.t, err)
	must(r.t, pair.Write(dir, name))
}

// liveSite is a site that is being recorded.
type liveSite struct {
	*recorder
	dir    string
	nodes  []*liveNode
	report report
}

// liveNode is a node in a network namespace.
type liveNode struct {
	endpoint
	site *liveSite
	name string
}

// record lets write run a site, and stores its report. write must end all nodes.
func (r *recorder) record(name string, nodes int, write func(s *liveSite)) {
	s := &liveSite{recorder: r, dir: filepath.Join(r.dir, name)}
	for i := range nodes {
		n := &liveNode{site: s, name: fmt.Sprint("n", i+1)}
		n.addr = fmt.Sprint("10.77.0.", firstNodeHost+i)
		n.prefix = filepath.Join(s.dir, n.name)
		must(r.t, os.MkdirAll(n.prefix, 0o700))
		n.writeFile("secret", strings.Repeat("5ec7e700", 8)+"\n")
		s.nodes = append(s.nodes, n)
	}
	defer func() {
		if r.t.Failed() && s.report.StoppedAt.IsZero() {
			for _, n := range s.nodes {
				r.t.Logf("the log of %s/%s:%s", name, n.name, process.LastLines(n.path("error.log"), 15))
			}
		}
	}()
	write(s)
	s.report.StoppedAt = time.Now()
	text, err := json.Marshal(s.report)
	must(r.t, err)
	must(r.t, os.WriteFile(filepath.Join(s.dir, reportFile), text, 0o600))
}

func (s *liveSite) await(what string, check func() error) {
	s.t.Helper()
	deadline := time.Now().Add(40 * time.Second)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			s.t.Fatalf("timed out waiting for %s: %v", what, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// awaitResult waits until a path has a result on all nodes.
func (s *liveSite) awaitResult(path, want string) {
	s.t.Helper()
	for _, n := range s.nodes {
		s.await(path+" on "+n.name, func() error {
			got, err := n.run(probe{Path: path})
			if err == nil && got != want {
				err = fmt.Errorf("got %q, want %q", got, want)
			}
			return err
		})
	}
}

// addProbe adds a probe with the first node's result, which must contain want.
func (s *liveSite) addProbe(p probe, want string) {
	s.t.Helper()
	s.await(p.Name, func() (err error) {
		p.Result, err = s.nodes[0].run(p)
		if err == nil && !strings.Contains(p.Result, want) {
			err = fmt.Errorf("got %q, want %q", p.Result, want)
		}
		return err
	})
	s.report.Probes = append(s.report.Probes, p)
}

// takeReport saves the responses of the routes that show stored data, some of which a site lacks, and then a backup.
func (s *liveSite) takeReport() {
	time.Sleep(3 * time.Second) // the nodes save their state, events and audit entries in the background
	for i, n := range s.nodes {
		responses := map[string]json.RawMessage{}
		for _, c := range comparisons() {
			if i > 0 && !c.isPerNode {
				continue
			}
			if response, err := n.query(c.route); err == nil {
				responses[c.route] = response
			}
		}
		s.report.Responses = append(s.report.Responses, responses)
	}
	s.nodes[0].weir("backup", filepath.Join(s.dir, backupFile))
}

func (n *liveNode) path(name string) string { return filepath.Join(n.prefix, name) }

func (n *liveNode) writeFile(name, text string) {
	must(n.site.t, os.WriteFile(n.path(name), []byte(text), 0o600))
}

// writeConf writes weir.conf. Its paths are relative, so that the directory can move.
func (n *liveNode) writeConf(text string) {
	const main = "worker_processes 1; worker_shutdown_timeout 2s; error_log error.log notice; pid weir.pid; events {}\n"
	n.writeFile("weir.conf", main+text+"\n")
}

// clusterBlock returns a cluster block with further directives.
func (n *liveNode) clusterBlock(more string) string {
	return fmt.Sprintf("cluster { name shop; node %s; listen %s:7946; data data; secret secret; %s }\n", n.name, n.addr, more)
}

func (n *liveNode) command(args ...string) *exec.Cmd {
	end := slices.Index(args, "--")
	if end < 0 {
		end = len(args)
	}
	args = slices.Insert(slices.Clone(args), end, "-p", n.prefix, "-c", "weir.conf")
	cmd := exec.Command("ip", append([]string{"netns", "exec", n.name, n.site.binary}, args...)...)
	cmd.Dir = n.prefix
	return cmd
}

func (n *liveNode) tryWeir(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := n.command(args...)
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("weir %s on %s: %w\n%s%s", strings.Join(args, " "), n.name, err, output, &stderr)
	}
	return strings.TrimSpace(string(output)), nil
}

// weir runs a command, and returns its standard output.
func (n *liveNode) weir(args ...string) string {
	n.site.t.Helper()
	output, err := n.tryWeir(args...)
	must(n.site.t, err)
	return output
}

// retryWeir repeats a command until it succeeds.
func (n *liveNode) retryWeir(args ...string) {
	n.site.t.Helper()
	n.site.await("a command", func() error {
		_, err := n.tryWeir(args...)
		return err
	})
}

// start starts weir, and waits for its control socket or its port.
func (n *liveNode) start() {
	n.site.t.Helper()
	cmd := n.command("-e", "error.log", "-g", "user root;")
	must(n.site.t, cmd.Start())
	go cmd.Wait() //nolint:errcheck // most nodes are killed
	n.site.await("the start of "+n.name, func() error {
		conn, err := net.Dial("unix", control.SocketPath(n.path("data")))
		if err != nil {
			conn, err = net.DialTimeout("tcp", n.addr+":80", time.Second)
		}
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// stop sends a signal, and waits for the exit.
func (n *liveNode) stop(signal syscall.Signal) {
	t := n.site.t
	text, err := os.ReadFile(n.path("weir.pid"))
	must(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	must(t, err)
	must(t, syscall.Kill(pid, signal))
	n.site.await("the exit of "+n.name, func() error {
		if syscall.Kill(pid, 0) == nil {
			return errors.New("it runs")
		}
		return nil
	})
}

// nodeStatus is a part of the response of /status.
type nodeStatus struct {
	Cluster struct {
		ID     string `json:"id"`
		Voters int    `json:"voters"`
		Leader any    `json:"leader"`
	} `json:"cluster"`
}

// awaitVoters waits until the node has a leader and a number of voters, and returns the ID of its cluster.
func (n *liveNode) awaitVoters(want int) (clusterID string) {
	n.site.t.Helper()
	var status nodeStatus
	n.site.await("the voters of "+n.name, func() error {
		text, err := n.query("/status")
		if err == nil {
			err = json.Unmarshal(text, &status)
		}
		if err == nil && (status.Cluster.Leader == nil || status.Cluster.Voters != want) {
			err = fmt.Errorf("the status is %s", text)
		}
		return err
	})
	return status.Cluster.ID
}

// changeKeyvals changes a zone through the NGINX Plus API.
func (n *liveNode) changeKeyvals(method, zone, body string) {
	n.site.t.Helper()
	resp, text, err := n.request(method, "/api/9/http/keyvals/"+zone, body, nil)
	must(n.site.t, err)
	if resp.StatusCode >= http.StatusMultipleChoices {
		n.site.t.Fatalf("%s %s: %s", method, zone, text)
	}
}
