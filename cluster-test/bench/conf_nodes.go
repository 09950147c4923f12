package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/node/transport"
)

const joinTimeout = 30 * time.Second

// maxNodes is the size of the largest cluster.
const maxNodes = 50

// clusterSizes returns one weir per cluster size to compare, starting with the single node.
func (b *bench) clusterSizes() (list []proxy) {
	for _, p := range b.weirs() {
		for _, nodes := range []int{1, 3, maxNodes} {
			size := p
			size.name = fmt.Sprint(p.name, "-", nodes)
			size.nodes = nodes
			list = append(list, size)
		}
	}
	return list
}

// clusterConf returns a node's cluster block. The first node bootstraps the cluster.
func clusterConf(s setup) string {
	begin := "expect 1"
	if s.seedPort != 0 {
		begin = fmt.Sprintf("join 127.0.0.1:%d", s.seedPort)
	}
	return fmt.Sprintf("cluster {\n    name bench;\n    node n%d;\n    listen 127.0.0.1:%[1]d;\n    %s;\n    data %s/data;\n    secret %s;\n}\n",
		s.clusterPort, begin, s.dir, s.secret)
}

// writeSecret generates the cluster secret.
func (s *setup) writeSecret() error {
	s.secret = filepath.Join(s.dir, "secret")
	return os.WriteFile(s.secret, transport.NewSecret().Format(), 0o600)
}

// startOtherNodes starts the rest of the cluster on all CPUs, then pins those nodes to the CPUs that the case needs. Nodes
// start one at a time, because a free port is not reserved until its node binds it. If an outgoing connection takes the
// port first, the start is retried.
func (b *bench) startOtherNodes(ctx context.Context, in *instance, c benchCase) error {
	for i := 1; i < in.proxy.nodes; i++ {
		err := b.joinNode(ctx, in, c, i)
		for again := 0; err != nil && again < 3 && ctx.Err() == nil; again++ {
			err = b.joinNode(ctx, in, c, i)
		}
		if err != nil {
			return err
		}
	}
	cpus := b.loadCPUs
	switch c.load {
	case saturateNodes:
		cpus = b.proxyCPUs
	case poisson:
		cpus = b.allCPUs()
	}
	for _, other := range in.otherNodes {
		text, err := exec.CommandContext(ctx, "taskset", "-a", "-c", "-p", cpus, fmt.Sprint(other.PID())).CombinedOutput()
		if err != nil {
			return fmt.Errorf("taskset: %w: %s", err, text)
		}
	}
	return nil
}

// joinNode starts a node and waits until the first node sees more than known nodes. A node that will get requests must also
// respond. Nodes without a cluster, such as those of nginx, only do that.
func (b *bench) joinNode(ctx context.Context, in *instance, c benchCase, known int) error {
	s := in.setup
	p := in.proxy
	s.dir = b.base.dir // inside the first node's, the path of the control socket can be too long
	s.seedPort = in.setup.clusterPort
	p.name = fmt.Sprint(in.proxy.name, "-", known+1)
	p.env = nil // only the first node is profiled
	other, err := p.launch(s, c, b.allCPUs())
	if err != nil {
		return err
	}
	err = other.AwaitReady(ctx, joinTimeout, func() error {
		if c.loadsAllNodes() {
			if err := probe(other.addr, c); err != nil || !s.clustered {
				return err
			}
		}
		alive, err := in.countAliveNodes(ctx, c)
		if err == nil && alive <= known {
			err = fmt.Errorf("the first node sees %d of %d nodes", alive, known+1)
		}
		return err
	})
	if err != nil {
		other.Stop(syscall.SIGKILL, time.Second)
		return err
	}
	in.otherNodes = append(in.otherNodes, other)
	return nil
}

// countAliveNodes returns the number of nodes that the first node considers alive, including itself.
func (in *instance) countAliveNodes(ctx context.Context, c benchCase) (int, error) {
	text, err := httpGet(ctx, "http://"+in.addr+"/metrics", c.host)
	n := 0
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "weir_cluster_node_alive{") && strings.HasSuffix(line, " 1\n") {
			n++
		}
	}
	return n, err
}
