package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// clusterSettleDelay lets the leader promote its voters, and the nodes finish their first health checks.
	clusterSettleDelay = 15 * time.Second
	// clusterSampleTime is how long the CPU time of an idle or an observed cluster is measured. Each node is scraped once in that time.
	clusterSampleTime = 15 * time.Second
	// changePause separates the runtime change from the steps around it.
	changePause = 3 * time.Second
	statusRuns  = 3
)

// dashboardPolls returns what the first page of the dashboard requests, and how often. See api/dashboard/page/poll.js.
func dashboardPolls(nodes []*clusterNode) map[string]time.Duration {
	const nodesPerInterval = 25
	second := time.Second * time.Duration((len(nodes)+nodesPerInterval-1)/nodesPerInterval)
	polls := map[string]time.Duration{
		"health":                          second,
		"nodes?info=true":                 2 * second,
		"servers":                         2 * second,
		"history?kind=total&range=5m":     2 * second,
		"history/events?range=5m&limit=8": 2 * second,
	}
	for _, n := range nodes {
		polls["nodes/"+n.name+"/9/connections"] = 5 * second
	}
	return polls
}

// clusterRun collects the figures of one cluster.
type clusterRun struct {
	figureList
	cluster *largeCluster
	idleCPU float64 // of all nodes, in cores
}

// measureCluster measures how a large cluster starts, idles, answers queries, and spreads changes and failures.
func (b *bench) measureCluster(ctx context.Context, p proxy, c benchCase) ([]figure, error) {
	cluster, err := newLargeCluster(p, b.base, c.nodes)
	if err != nil {
		return nil, err
	}
	defer cluster.kill()
	r := &clusterRun{cluster: cluster}
	return r.run(ctx, r.measureStart, r.measureIdle, r.measureStatus, r.measureObserved, r.measureChange, r.measureFailure, r.measureRestart)
}

func (r *clusterRun) measureStart(ctx context.Context) error {
	return r.startAll(ctx, "All nodes start at once, until all serve", "The same, until `weir status` is healthy")
}

func (r *clusterRun) measureRestart(ctx context.Context) error {
	r.cluster.kill()
	return r.startAll(ctx, "All nodes restart at once, until all serve", "That restart, until `weir status` is healthy")
}

// startAll starts all nodes, and adds the times until they serve and until the cluster is healthy.
func (r *clusterRun) startAll(ctx context.Context, serving, healthy string) error {
	c := r.cluster
	began := time.Now()
	if err := c.start(); err != nil {
		return err
	}
	if err := awaitEach(ctx, c.nodes, r.responds(ctx, "/1k")); err != nil {
		return err
	}
	r.add(serving, time.Since(began).Seconds(), "s")
	err := awaitEach(ctx, c.nodes[:1], func(n *clusterNode) error {
		problems, err := r.statusProblems(ctx, n)
		if err == nil && len(problems) > 0 {
			err = errors.Join(fmt.Errorf("%d problems, such as %s", len(problems), problems[0]), pause(ctx, time.Second))
		}
		return err
	})
	r.add(healthy, time.Since(began).Seconds(), "s")
	return err
}

// responds returns a check that a node answers a request successfully.
func (r *clusterRun) responds(ctx context.Context, path string) func(*clusterNode) error {
	return func(n *clusterNode) error {
		_, err := r.cluster.get(ctx, n, path)
		return err
	}
}

// statusProblems runs "weir status" and returns the problems that it reports. A node that it omits is one too.
func (r *clusterRun) statusProblems(ctx context.Context, n *clusterNode) ([]json.RawMessage, error) {
	out, err := r.cluster.command(ctx, n, "status", "-o", "json") // it fails if there are problems
	var status struct {
		Nodes    []string
		Problems []json.RawMessage
	}
	if decodeErr := json.Unmarshal(out, &status); decodeErr != nil {
		return nil, cmp.Or(err, decodeErr)
	}
	if len(status.Problems) == 0 && len(status.Nodes) < len(r.cluster.nodes) {
		return []json.RawMessage{fmt.Appendf(nil, `"only %d nodes"`, len(status.Nodes))}, nil
	}
	return status.Problems, nil
}

// coresDuring returns the CPU time that all nodes use while f runs, per second.
func (r *clusterRun) coresDuring(f func() error) (float64, error) {
	began := time.Now()
	cpu, err := cpuDuring(r.cluster.pids(), f)
	return cpu.Seconds() / time.Since(began).Seconds(), err
}

func (r *clusterRun) addCPUPerNode(name string, cores float64) {
	r.add(name, 100*cores/float64(len(r.cluster.nodes)), "%")
}

func (r *clusterRun) measureIdle(ctx context.Context) (err error) {
	if err := pause(ctx, clusterSettleDelay); err != nil {
		return err
	}
	r.idleCPU, err = r.coresDuring(func() error { return pause(ctx, clusterSampleTime) })
	r.addCPUPerNode("CPU of an idle node, of one core", r.idleCPU)
	return err
}

// measureStatus runs "weir status" on nodes that have never run it, and so have to connect to all others.
func (r *clusterRun) measureStatus(ctx context.Context) error {
	var seconds, cpuSeconds []float64
	problemCount := 0
	for _, n := range r.cluster.nodes[seedNodes:][:statusRuns] {
		var took time.Duration
		cpu, err := cpuDuring(r.cluster.pids(), func() error {
			began := time.Now()
			problems, err := r.statusProblems(ctx, n)
			took = time.Since(began)
			problemCount += len(problems)
			return err
		})
		if err := cmp.Or(err, pause(ctx, time.Second)); err != nil {
			return err
		}
		seconds = append(seconds, took.Seconds())
		cpuSeconds = append(cpuSeconds, cpu.Seconds()-r.idleCPU*took.Seconds())
	}
	r.add("`weir status`", quantile(seconds, 0.5), "s")
	r.add("Its CPU time, summed over all nodes", quantile(cpuSeconds, 0.5), "s")
	r.add("Problems that it reports, in three runs", float64(problemCount), "")
	return nil
}

// measureObserved measures the CPU time while a dashboard is open and Prometheus scrapes every node.
func (r *clusterRun) measureObserved(ctx context.Context) error {
	c := r.cluster
	var mu sync.Mutex
	var failure error
	getAfter := func(delay time.Duration, n *clusterNode, path string) {
		err := pause(ctx, delay)
		if err == nil {
			_, err = c.get(ctx, n, path)
		}
		mu.Lock()
		defer mu.Unlock()
		failure = cmp.Or(failure, err)
	}
	cores, err := r.coresDuring(func() error {
		var requests sync.WaitGroup
		for i, n := range c.nodes {
			requests.Go(func() { getAfter(clusterSampleTime*time.Duration(i)/time.Duration(len(c.nodes)), n, "/metrics") })
		}
		for path, interval := range dashboardPolls(c.nodes) {
			for delay := time.Duration(0); delay < clusterSampleTime; delay += interval {
				requests.Go(func() { getAfter(delay, c.nodes[0], "/api/weir/2/"+path) })
			}
		}
		requests.Wait()
		return failure
	})
	r.addCPUPerNode("CPU of a node with an open dashboard, and a scrape of each every 15 s", cores)
	return err
}

func (r *clusterRun) measureChange(ctx context.Context) error {
	c := r.cluster
	if err := pause(ctx, changePause); err != nil {
		return err
	}
	began := time.Now()
	server := fmt.Sprint("127.0.0.1:", c.setup.backends[1])
	if _, err := c.command(ctx, c.nodes[len(c.nodes)-1], "upstream", "add", "changed", server); err != nil {
		return err
	}
	err := awaitEach(ctx, c.nodes, r.responds(ctx, "/changed/"))
	r.add("`weir upstream add`, until a request to each node has used the server", time.Since(began).Seconds(), "s")
	return cmp.Or(err, pause(ctx, changePause))
}

func (r *clusterRun) measureFailure(ctx context.Context) error {
	victim := r.cluster.nodes[len(r.cluster.nodes)/2]
	others := slices.DeleteFunc(slices.Clone(r.cluster.nodes), func(n *clusterNode) bool { return n == victim })
	line := fmt.Appendf(nil, "node %q is unreachable", victim.name)
	linesBefore := map[*clusterNode]int{}
	countLines := func(n *clusterNode) int {
		log, _ := os.ReadFile(n.errorLog()) // without a log, the wait fails
		return bytes.Count(log, line)
	}
	for _, n := range others {
		linesBefore[n] = countLines(n)
	}
	began := time.Now()
	victim.Signal(syscall.SIGKILL)
	err := awaitEach(ctx, others, func(n *clusterNode) error {
		if countLines(n) == linesBefore[n] {
			return fmt.Errorf("the error log lacks %q", line)
		}
		return nil
	})
	r.add("A node is killed, until all others report it", time.Since(began).Seconds(), "s")
	return err
}
