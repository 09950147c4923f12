package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/testing/process"
)

// The hosts of the subnet, by the last byte of their addresses. Each cluster has a holder, and a peer at the next address.
const (
	plainHolder       = 11
	distributedHolder = 21
	clientHost        = 100 // also the backend and the gateway
	directClientHost  = 101 // its route to distributedIP leads to the peer, past the holder
	plainIP           = 201
	distributedIP     = 202
)

func subnetAddr(host byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 3, host}) }

// A subnet has two clusters of two nodes, one with "distribute" and one without. Each node has a network namespace. Another one has the
// client and the backend. They are connected by macvlan, because the cost of a bridge would count as that of passing on.
type subnet struct {
	bench *bench
	weir  proxy

	dir     string
	backend *process.Process
	nodes   map[byte]*subnetNode
	undo    []func()
}

type subnetNode struct {
	*process.Process
	name      string
	namespace string // its path
}

// onDisposableThread runs do on a thread that exits afterwards, so that do may change its namespace and its CPUs.
func onDisposableThread(do func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked
		result <- do()
	}()
	return <-result
}

func (s *subnet) close() {
	for _, undo := range slices.Backward(s.undo) {
		undo()
	}
}

// unshareNetwork moves the thread to a new network namespace, and returns a path by which programs can open that.
func (s *subnet) unshareNetwork() (string, error) {
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		return "", fmt.Errorf("create a network namespace, which needs root: %w", err)
	}
	file, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return "", err
	}
	s.undo = append(s.undo, func() { file.Close() })
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), file.Fd()), nil
}

// runIn runs a command in a namespace, and returns its output.
func runIn(namespace, stdin string, command ...string) (string, error) {
	cmd := exec.Command("nsenter", append([]string{"--net=" + namespace}, command...)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", command[0], err, out)
	}
	return string(out), nil
}

func configureNamespace(namespace, format string, args ...any) error {
	_, err := runIn(namespace, "link set lo up\n"+fmt.Sprintf(format, args...), "ip", "-batch", "-")
	return err
}

// start moves the thread to the client's namespace, and starts all programs.
func (s *subnet) start(ctx context.Context) (err error) {
	s.dir, err = os.MkdirTemp(s.bench.dir, "")
	if err != nil {
		return err
	}
	namespace, err := s.unshareNetwork()
	if err != nil {
		return err
	}
	err = configureNamespace(namespace, `link add switch up type veth peer name unused
		link set unused up
		link add eth0 link switch up type macvlan mode bridge
		address add %[1]s/24 dev eth0
		address add %[2]s/24 dev eth0
		rule add from %[2]s table 1
		route add %[3]s via %[4]s table 1
`, subnetAddr(clientHost), subnetAddr(directClientHost), subnetAddr(distributedIP), subnetAddr(distributedHolder+1))
	if err != nil {
		return err
	}
	base := setup{dir: s.dir, port: 80, backends: [2]int{8001, 8002}}
	conf := strings.ReplaceAll(backendConf(s.dir, base.backends), "listen 127.0.0.1:", "listen ")
	s.backend, err = s.launch(namespace, s.dir, conf, s.bench.loadCPUs, "nginx", "-g", "daemon off; master_process off;")
	if err != nil {
		return err
	}
	if err := base.writeSecret(); err != nil {
		return err
	}
	s.nodes = map[byte]*subnetNode{}
	for _, host := range []byte{plainHolder, distributedHolder, plainHolder + 1, distributedHolder + 1} {
		if err := errors.Join(ctx.Err(), s.startNode(host, namespace, base)); err != nil {
			return err
		}
	}
	return nil
}

// launch starts nginx or weir.
func (s *subnet) launch(namespace, dir, conf, cpus string, command ...string) (*process.Process, error) {
	file := filepath.Join(dir, "main.conf")
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, "logs"), 0o755), os.WriteFile(file, []byte(conf), 0o644)); err != nil {
		return nil, err
	}
	p, err := process.Start(process.Options{
		Name:    command[0],
		Program: "nsenter",
		Args:    slices.Concat([]string{"--net=" + namespace, "taskset", "-c", cpus}, command, []string{"-p", dir, "-c", file}),
		LogFile: filepath.Join(dir, "output.log"),
	})
	if err == nil {
		s.undo = append(s.undo, func() { p.Stop(syscall.SIGKILL, 3*time.Second) })
	}
	return p, err
}

func (s *subnet) startNode(host byte, switchNamespace string, base setup) error {
	n := &subnetNode{name: fmt.Sprint("n", host)}
	err := onDisposableThread(func() (err error) {
		n.namespace, err = s.unshareNetwork()
		return err
	})
	if err != nil {
		return err
	}
	err = configureNamespace(switchNamespace, "link add %s link switch netns %s type macvlan mode bridge\n", n.name, n.namespace)
	if err != nil {
		return err
	}
	err = configureNamespace(n.namespace, "link set %s name eth0 up\naddress add %s/24 dev eth0\nroute add default via %s\n",
		n.name, subnetAddr(host), subnetAddr(clientHost))
	if err != nil {
		return err
	}
	base.dir = filepath.Join(s.dir, n.name)
	n.Process, err = s.launch(n.namespace, base.dir, subnetNodeConf(host, base), s.bench.proxyCPUs, s.weir.program)
	s.nodes[host] = n
	return err
}

// subnetNodeConf returns the configuration of the case get-1k, with a cluster block. /node responds with the name of the node.
func subnetNodeConf(host byte, s setup) string {
	holder := byte(plainHolder)
	address := fmt.Sprintf("%s/24", subnetAddr(plainIP))
	if host >= distributedHolder {
		holder = distributedHolder
		address = fmt.Sprintf("%s/24 distribute", subnetAddr(distributedIP))
	}
	begin := "expect 1"
	if host != holder {
		begin = fmt.Sprint("join ", subnetAddr(holder))
	}
	conf := strings.NewReplacer(
		"listen 127.0.0.1:", "listen ",
		"server 127.0.0.1:", fmt.Sprintf("server %s:", subnetAddr(clientHost)),
		"location / ", fmt.Sprintf("location = /node { return 200 n%d; }\n        location / ", host),
	).Replace(weirConf(s))
	return conf + fmt.Sprintf("cluster { name bench%d; node n%d; listen %s; %s; data %s/data; secret %s; address %s prefer=n%[1]d; }\n",
		holder, host, subnetAddr(host), begin, s.dir, s.secret, address)
}

// connectPaths returns connections to a node without rules, directly to one with rules, and to that node through its holder.
func (s *subnet) connectPaths(ctx context.Context) (paths []*packetPath, err error) {
	for _, way := range []struct{ client, virtualIP, node byte }{
		{client: clientHost, virtualIP: plainIP, node: plainHolder},
		{client: directClientHost, virtualIP: distributedIP, node: distributedHolder + 1},
		{client: clientHost, virtualIP: distributedIP, node: distributedHolder + 1},
	} {
		p := &packetPath{node: s.nodes[way.node]}
		err := p.node.AwaitReady(ctx, joinTimeout, func() error { return s.connect(p, subnetAddr(way.client), subnetAddr(way.virtualIP)) })
		if err != nil {
			return nil, fmt.Errorf("%w%s", err, process.LastLines(filepath.Join(s.dir, p.node.name, "logs", "error.log"), 5))
		}
		paths = append(paths, p)
	}
	return paths, s.nodes[plainHolder].AwaitReady(ctx, joinTimeout, s.checkRules)
}

// connect opens connections until the path has enough of them on its node.
func (s *subnet) connect(p *packetPath, from, to netip.Addr) error {
	for range 4 * distributeConns {
		conn, err := dialRaw(from, to)
		if err != nil {
			return err
		}
		if err := conn.sendRequest("/node"); err != nil {
			conn.close()
			return err
		}
		name, err := conn.readResponse(make([]byte, 1024), len(p.node.name))
		if err != nil {
			conn.close()
			return err
		}
		if string(name) != p.node.name {
			conn.close()
			continue
		}
		s.undo = append(s.undo, conn.close)
		p.conns = append(p.conns, conn)
		if len(p.conns) == distributeConns {
			return nil
		}
	}
	return fmt.Errorf("only %d connections to %s have reached node %s", len(p.conns), to, p.node.name)
}

// checkRules returns an error unless the paths are what they stand for.
func (s *subnet) checkRules() error {
	for host, n := range s.nodes {
		tables, err := runIn(n.namespace, "", "nft", "list", "tables")
		if err != nil {
			return err
		}
		if hasRules := strings.Contains(tables, "table ip weir"); hasRules != (host >= distributedHolder) {
			return fmt.Errorf("node %s has the nftables tables %q", n.name, tables)
		}
	}
	holder := s.nodes[distributedHolder]
	addresses, err := runIn(holder.namespace, "", "ip", "address", "show", "dev", "eth0")
	if err == nil && !strings.Contains(addresses, subnetAddr(distributedIP).String()) {
		return fmt.Errorf("node %s does not hold the virtual IP", holder.name)
	}
	return err
}
