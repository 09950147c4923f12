package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

const (
	clusterSize        = 3
	concurrentServices = 10
)

// balancingCase compares what all nodes must derive alike: the server of a key, the server of a cookie, and the key of a cached page.
type balancingCase struct {
	services   []*service
	hasKeyFile bool // the standalone nodes encrypt their cookies

	// A cluster is formed from the earlier build. Then one or two nodes get the later one.
	isCluster     bool
	upgradedNodes int
	restarts      bool // they are stopped and started instead of running `weir upgrade`
}

// compareStandalone compares two standalone nodes.
func (p *buildPair) compareStandalone(ctx context.Context) error {
	if err := p.compareDirectives(ctx); err != nil {
		return err
	}
	return p.compareCases(ctx, "balancing", p.share(50, 2), newStandaloneCase)
}

// compareInCluster compares an old and a new node of one cluster.
func (p *buildPair) compareInCluster(ctx context.Context) error {
	return p.compareCases(ctx, "cluster", p.share(50, 2), newClusterCase)
}

func newStandaloneCase(seed uint64) buildCase {
	r := rand.New(rand.NewPCG(seed, 5))
	return &balancingCase{services: newServices(r, 30, false), hasKeyFile: seed%2 == 0}
}

func newClusterCase(seed uint64) buildCase {
	r := rand.New(rand.NewPCG(seed, 6))
	return &balancingCase{services: newServices(r, 50, true), isCluster: true, upgradedNodes: 1 + r.IntN(2), restarts: seed%2 == 0}
}

func newServices(r *rand.Rand, count int, isCluster bool) (list []*service) {
	for i := range count {
		list = append(list, newService(r, fmt.Sprint("s", i), isCluster))
	}
	return list
}

// shrink implements buildCase. A finding has only the lines of its service anyway.
func (c *balancingCase) shrink(_ context.Context, _ *buildPair, f finding) finding { return f }

// balancingRun is one run of a balancingCase.
type balancingRun struct {
	*balancingCase
	*buildPair
	nodes       []*proxy // the first has the earlier build, and the last has or gets the later one
	clusterPort string
	streamPorts map[*service]string
	runners     map[*service]*stepRunner
}

// run implements buildCase.
func (c *balancingCase) run(ctx context.Context, p *buildPair) (all []finding, err error) {
	r, err := newBalancingRun(c, p)
	if err != nil {
		return nil, err
	}
	defer stopNodes(r.nodes)
	for round, prepare := range []func(context.Context) error{r.start, r.upgrade, r.moveNames} {
		if err := prepare(ctx); err != nil {
			return nil, err
		}
		found := make([][]finding, len(c.services))
		errs := make([]error, len(c.services))
		var clients sync.WaitGroup
		for first := range concurrentServices {
			clients.Go(func() {
				for i := first; i < len(c.services); i += concurrentServices {
					found[i], errs[i] = r.runSteps(ctx, c.services[i], round)
				}
			})
		}
		clients.Wait()
		if err := cmp.Or(errs...); err != nil {
			return nil, err
		}
		all = append(all, slices.Concat(found...)...)
	}
	return all, nil
}

// runSteps runs the steps of a service in a round.
func (r *balancingRun) runSteps(ctx context.Context, s *service, round int) ([]finding, error) {
	runner := r.runners[s]
	steps := runner.withoutSessionsOutside(s.rounds[round], s.hosts(s.namesIn(round)))
	found, err := runner.run(ctx, steps, s.label)
	for i := range found {
		found[i].part = r.part
		found[i].conf = s.describe(round)
	}
	return found, err
}

func newBalancingRun(c *balancingCase, p *buildPair) (*balancingRun, error) {
	ports, err := freePorts(3 + len(c.services))
	if err != nil {
		return nil, err
	}
	r := &balancingRun{balancingCase: c, buildPair: p, clusterPort: ports[2], streamPorts: map[*service]string{}, runners: map[*service]*stepRunner{}}
	builds := []build{p.before, p.after}
	if c.isCluster {
		builds = slices.Repeat(builds[:1], clusterSize)
	}
	r.nodes, err = p.newNodes(ports, builds...)
	if err != nil {
		return nil, err
	}
	for i, s := range c.services {
		if s.isStream {
			r.streamPorts[s] = ports[3+i]
		}
		r.runners[s] = newStepRunner(r.nodes[0], r.nodes[len(r.nodes)-1], c.isCluster)
		r.runners[s].adapt = func(q *request) {
			q.port = r.streamPorts[s]
			q.target = expandRoute(q.target, p.backendPort)
		}
	}
	return r, nil
}

func (r *balancingRun) keyFile() string { return filepath.Join(r.files, "key") }

// conf returns the configuration of a node.
func (r *balancingRun) conf(x *proxy) string {
	const resolver = "resolver NAMESERVER valid=1s ipv6=off;"
	temp := filepath.Join(x.dir, "temp")
	main := "pid " + x.dir + "/pid; worker_processes 1; events {}\n"
	http := []string{
		resolver, "access_log off;", "server_tokens off;", "client_body_temp_path " + temp + ";", "proxy_temp_path " + temp + ";",
		"proxy_cache_path " + temp + "/cache keys_zone=pages:1m;", "add_header " + cacheHeader + " $upstream_cache_status;",
	}
	server := []string{"listen " + x.httpAddr + ";", "listen " + x.tlsAddr + ";", "server_name a;"}
	stream := []string{resolver}
	for _, s := range r.services {
		if s.isStream {
			stream = append(stream, s.upstreamBlock(), s.proxyBlock(net.JoinHostPort(x.host(), r.streamPorts[s])))
		} else {
			http = append(http, s.upstreamBlock())
			server = append(server, s.proxyBlock(""))
		}
	}
	if r.hasKeyFile {
		http = append(http, "sticky_key "+r.keyFile()+";")
	}
	if r.isCluster {
		var addrs []string
		for _, node := range r.nodes {
			addrs = append(addrs, net.JoinHostPort(node.host(), r.clusterPort))
		}
		main += blockText("cluster", "name compare;", "node "+x.name+";", "listen "+net.JoinHostPort(x.host(), r.clusterPort)+";",
			"join "+strings.Join(addrs, " ")+";", fmt.Sprintf("expect %d;", clusterSize), "data "+temp+"/data;", "secret "+r.keyFile()+";")
	}
	text := main + blockText("http", append(http, blockText("server", server...))...) + blockText("stream", stream...)
	return strings.ReplaceAll(r.expand(text), "USERS", filepath.Join(r.files, "users"))
}

// start starts the nodes, and waits until they have their servers.
func (r *balancingRun) start(ctx context.Context) error {
	if err := os.WriteFile(r.keyFile(), []byte(strings.Repeat("0123456789abcdef", 4)+"\n"), 0o600); err != nil {
		return err
	}
	r.publish(0)
	errs := forEachNode(r.nodes, func(x *proxy) error { return x.start(ctx, r.conf(x)) })
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	return r.awaitRound(ctx, 0)
}

// upgrade gives the last nodes of a cluster the later build, one at a time.
func (r *balancingRun) upgrade(ctx context.Context) error {
	for _, x := range r.nodes[len(r.nodes)-r.upgradedNodes:] {
		replace := x.upgradeTo
		if r.restarts {
			replace = x.restartWith
		}
		if err := replace(ctx, r.after.program); err != nil {
			return err
		}
		if err := r.awaitRound(ctx, 1); err != nil {
			return err
		}
	}
	return nil
}

// moveNames gives one name of each service a new address.
func (r *balancingRun) moveNames(ctx context.Context) error {
	r.publish(2)
	return r.awaitRound(ctx, 2)
}

// publish gives the name server the records of a round.
func (r *balancingRun) publish(round int) {
	var records []string
	for _, s := range r.services {
		records = append(records, s.records(round)...)
	}
	r.setRecords(records)
}

// awaitRound waits until the cluster has a quorum, and all nodes have the servers of a round.
func (r *balancingRun) awaitRound(ctx context.Context, round int) error {
	want := map[string][]string{}
	for _, s := range r.services {
		want[s.name] = s.hosts(s.namesIn(round))
	}
	errs := forEachNode(r.nodes, func(x *proxy) error {
		if r.isCluster {
			if err := x.awaitCluster(ctx, clusterSize); err != nil {
				return err
			}
		}
		return x.awaitHosts(ctx, func(u listedUpstream) []string { return want[strings.TrimPrefix(u.Name, "stream/")] })
	})
	return cmp.Or(errs...)
}
