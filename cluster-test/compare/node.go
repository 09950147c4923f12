package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

// awaitTimeout bounds every wait for a node. None is expected to time out.
const awaitTimeout = time.Minute

// newNodes returns a weir process for each build, which is not yet started. All have their own host, and the first two of ports.
// Their configurations must have a pid directive, through which commands find them.
func (c *comparison) newNodes(ports []string, builds ...build) ([]*proxy, error) {
	var nodes []*proxy
	for i, b := range builds {
		name := fmt.Sprint("node", i)
		host := fmt.Sprint("127.0.8.", i+1)
		x := &proxy{
			name:     name,
			program:  b.program,
			args:     nodeArgs,
			dir:      filepath.Join(c.files, name),
			httpAddr: net.JoinHostPort(host, ports[0]),
			tlsAddr:  net.JoinHostPort(host, ports[1]),
		}
		if err := os.MkdirAll(x.dir, 0o755); err != nil {
			return nil, err
		}
		nodes = append(nodes, x)
	}
	return nodes, nil
}

// nodeArgs keeps root, so that both builds can use the same files.
func nodeArgs(dir, conf string) []string {
	args := []string{"-p", dir, "-c", conf, "-e", "stderr"}
	if user := program.KeepRoot(); user != "" {
		args = append(args, "-g", user)
	}
	return args
}

// forEachNode calls do for all nodes at once, and returns the error of each.
func forEachNode(nodes []*proxy, do func(x *proxy) error) []error {
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, x := range nodes {
		all.Go(func() { errs[i] = do(x) })
	}
	all.Wait()
	return errs
}

func stopNodes(nodes []*proxy) {
	var all sync.WaitGroup
	for _, x := range nodes {
		all.Go(x.stop)
	}
	all.Wait()
}

// command runs the node's binary, and returns its standard output, even after an error.
func (p *proxy) command(ctx context.Context, args ...string) ([]byte, error) {
	out, err := exec.CommandContext(ctx, p.program, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("weir %s: %w: %s", strings.Join(args, " "), err, exit.Stderr)
	}
	return out, err
}

// control runs a command on the running node.
func (p *proxy) control(ctx context.Context, args ...string) ([]byte, error) {
	return p.command(ctx, slices.Concat(args, []string{"-p", p.dir, "-c", p.confFile()})...)
}

// query decodes the JSON of a command. It ignores the exit code, which also reports warnings.
func (p *proxy) query(ctx context.Context, into any, args ...string) error {
	out, err := p.control(ctx, append(args, "-o", "json")...)
	if decodeErr := json.Unmarshal(out, into); decodeErr != nil {
		return errors.Join(err, decodeErr)
	}
	return nil
}

// await waits until check succeeds. It leaves more and more time between two attempts, because each starts a process.
func (p *proxy) await(ctx context.Context, check func() error) error {
	start := time.Now()
	return p.running.AwaitReady(ctx, awaitTimeout, func() error {
		err := check()
		if err != nil {
			time.Sleep(100*time.Millisecond + time.Since(start)/4)
		}
		return err
	})
}

// listedUpstream is an element of `weir upstream list -o json`.
type listedUpstream struct {
	Name    string
	Servers []struct {
		Server string
		Peers  []struct{ Address string }
	}
}

// hosts returns the hosts of the upstream's peers.
func (u listedUpstream) hosts() (list []string) {
	for _, s := range u.Servers {
		for _, peer := range s.Peers {
			host, _, _ := strings.Cut(peer.Address, ":")
			list = append(list, host)
		}
	}
	return list
}

func sortedSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

// awaitHosts waits until each upstream of the node has the hosts that want returns for it.
func (p *proxy) awaitHosts(ctx context.Context, want func(listedUpstream) []string) error {
	return p.await(ctx, func() error {
		var upstreams []listedUpstream
		if err := p.query(ctx, &upstreams, "upstream", "list"); err != nil {
			return err
		}
		for _, u := range upstreams {
			if !slices.Equal(sortedSet(u.hosts()), sortedSet(want(u))) {
				return fmt.Errorf("upstream %s has %v instead of %v", u.Name, u.hosts(), want(u))
			}
		}
		return nil
	})
}

// awaitCluster waits until the node is in a cluster that has a quorum, and size voters.
func (p *proxy) awaitCluster(ctx context.Context, size int) error {
	return p.await(ctx, func() error {
		var status struct {
			Cluster struct {
				Quorum bool
				Voters int
			}
		}
		err := p.query(ctx, &status, "status")
		if err == nil && (!status.Cluster.Quorum || status.Cluster.Voters != size) {
			err = fmt.Errorf("the cluster has not formed: %+v", status.Cluster)
		}
		return err
	})
}

// purge removes a URL from the cache, and waits until all nodes of a cluster have confirmed that.
func (p *proxy) purge(ctx context.Context, url string) error {
	return p.await(ctx, func() error {
		out, err := p.control(ctx, "cache", "purge", url)
		if err == nil && strings.Contains(string(out), "pending") {
			err = fmt.Errorf("weir cache purge: %s", out)
		}
		return err
	})
}

// restartWith stops the node, and starts another binary with its data.
func (p *proxy) restartWith(ctx context.Context, program string) error {
	p.stop()
	p.program = program
	return p.launch(ctx)
}

// upgradeTo replaces the node's process with `weir upgrade`.
func (p *proxy) upgradeTo(ctx context.Context, program string) error {
	old := p.running
	p.program = program
	_, upgradeErr := p.control(ctx, "upgrade", "--binary", program, "--watch", "100ms")
	text, err := os.ReadFile(filepath.Join(p.dir, "pid"))
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text))) // 0 after an error
	if pid == 0 || pid == old.PID() {
		return errors.Join(fmt.Errorf("%s has no new process", p.name), upgradeErr, err)
	}
	adopted, err := process.Adopt(p.name, p.logFile(), pid)
	if err == nil {
		p.running = adopted
		old.Stop(0, awaitTimeout) // it exits by itself
	}
	return errors.Join(upgradeErr, err)
}
