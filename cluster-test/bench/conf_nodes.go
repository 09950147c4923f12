package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/node/link"
)

// joinLimit is how long a node may take to join.
const joinLimit = 30 * time.Second

// mostNodes is the size of the largest cluster.
const mostNodes = 50

// clusterSizes puts nodes of clusters of different sizes in the place of proxies, the one that is alone first.
func (b *bench) clusterSizes() (list []proxy) {
	for _, p := range b.weirs() {
		for _, nodes := range []int{1, 3, mostNodes} {
			size := p
			size.name, size.nodes = fmt.Sprint(p.name, "-", nodes), nodes
			list = append(list, size)
		}
	}
	return list
}

// clusterConf is the block of a node. The first one forms the cluster.
func clusterConf(s setup) string {
	begin := "expect 1"
	if s.first != 0 {
		begin = fmt.Sprintf("join 127.0.0.1:%d", s.first)
	}
	return fmt.Sprintf("cluster {\n    name bench;\n    node n%d;\n    listen 127.0.0.1:%[1]d;\n    %s;\n    data %s/data;\n    secret %s;\n}\n",
		s.clusterPort, begin, s.dir, s.secret)
}

// writeSecret makes the secret of a cluster.
func (s *setup) writeSecret() error {
	s.secret = filepath.Join(s.dir, "secret")
	return os.WriteFile(s.secret, link.NewSecret().Format(), 0o600)
}

// surround starts the other nodes of a cluster, with all processors, and has them rest where the load is made. They come one
// after the other: a port that was found free is taken only when its node has started. Where one of the many connections has
// taken it before, the node is started again.
func (b *bench) surround(ctx context.Context, in *instance, c benchCase) error {
	for i := 1; i < in.proxy.nodes; i++ {
		err := b.join(ctx, in, c, i)
		for again := 0; err != nil && again < 3 && ctx.Err() == nil; again++ {
			err = b.join(ctx, in, c, i)
		}
		if err != nil {
			return err
		}
	}
	for _, other := range in.others {
		text, err := exec.CommandContext(ctx, "taskset", "-a", "-c", "-p", b.loadCPUs, fmt.Sprint(other.ID())).CombinedOutput()
		if err != nil {
			return fmt.Errorf("taskset: %w: %s", err, text)
		}
	}
	return nil
}

// join starts a node and waits until the first one, which knows some already, hears of it.
func (b *bench) join(ctx context.Context, in *instance, c benchCase, known int) error {
	s, p := in.setup, in.proxy
	s.first, p.name = in.setup.clusterPort, fmt.Sprint(in.proxy.name, "-", known+1)
	p.env = nil // only the first one is looked at
	other, err := p.launch(s, c, b.proxyCPUs+","+b.loadCPUs)
	if err != nil {
		return err
	}
	err = other.Await(ctx, joinLimit, func() error {
		alive, err := in.alive(c)
		if err == nil && alive <= known {
			err = fmt.Errorf("the first one knows %d of %d nodes", alive, known+1)
		}
		return err
	})
	if err != nil {
		other.Stop(syscall.SIGKILL, time.Second)
		return err
	}
	in.others = append(in.others, other.Process)
	return nil
}

// alive counts the nodes that the first one hears of, and itself.
func (in *instance) alive(c benchCase) (int, error) {
	req, err := http.NewRequest(http.MethodGet, "http://"+in.addr+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	req.Host = c.host
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	n := 0
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "weir_cluster_node_alive{") && strings.HasSuffix(line, " 1\n") {
			n++
		}
	}
	return n, err
}
