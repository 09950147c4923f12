package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

const (
	dnsTasks           = 3
	dnsRequestInterval = 10 * time.Millisecond
	dnsRequestTimeout  = 5 * time.Second // longer than HAProxy's three retries, which can be a second apart

	dnsWarmup    = 2 * time.Second
	addressDelay = 1200 * time.Millisecond // from a task's SRV record to its A record; longer than the shortest TTL
	overlapTime  = 2500 * time.Millisecond // from a task's A record to the stop of its predecessor
	recoveryTime = 6 * time.Second         // from the last stop to the end of the load; twice the longest goal
)

// dnsRun is one round of a dns case. All its proxies share the name server and the tasks.
type dnsRun struct {
	dnsCase
	subnet       int // of the tasks' addresses; no two cases share one, so that no task gets the address of a stopped one
	nameServer   *nameServer
	originals    []*task
	replacements []*task
	clients      []*dnsClient
}

// dnsClient sends the load of one proxy, to each of its nodes in turn.
type dnsClient struct {
	proxy   string
	in      *instance
	failure error // why the proxy is not measured
	http    *http.Client

	mu           sync.Mutex
	sent, failed int
	slowest      time.Duration
}

// start starts the first tasks, the name server and the proxies. Call stop even if it fails.
func (r *dnsRun) start(ctx context.Context, b *bench) (err error) {
	for range dnsTasks {
		t, err := r.startTask()
		if err != nil {
			return err
		}
		r.originals = append(r.originals, t)
	}
	r.nameServer, err = startNameServer(ctx, r.dnsCase, filepath.Join(b.dir, r.name), recordsOf(r.originals))
	if err != nil {
		return err
	}
	for _, p := range r.proxies(b.proxies, r.nameServer.addr()) {
		c := &dnsClient{proxy: p.name, http: &http.Client{Timeout: dnsRequestTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 16}}}
		c.in, c.failure = p.start(ctx, b.base, r.benchCase, b.allCPUs())
		if c.failure == nil {
			c.failure = b.startOtherNodes(ctx, c.in, r.benchCase)
		}
		r.clients = append(r.clients, c)
	}
	return nil
}

func (r *dnsRun) startTask() (*task, error) {
	n := len(r.originals) + len(r.replacements) + 1
	return startTask(fmt.Sprint("task", n), fmt.Sprintf("127.53.%d.%d", r.subnet, n))
}

func (r *dnsRun) stop() {
	for _, c := range r.clients {
		c.http.CloseIdleConnections()
		if c.in != nil {
			c.in.stop()
		}
	}
	if r.nameServer != nil {
		r.nameServer.stop()
	}
	for _, t := range slices.Concat(r.originals, r.replacements) {
		t.server.Close()
	}
}

func recordsOf(tasks ...[]*task) (records []taskRecords) {
	for _, t := range slices.Concat(tasks...) {
		records = append(records, taskRecords{task: t})
	}
	return records
}

// measure warms up the proxies, and then replaces the tasks under load.
func (r *dnsRun) measure(ctx context.Context) error {
	if err := r.underLoad(ctx, func() error { return pause(ctx, dnsWarmup) }); err != nil {
		return err
	}
	for _, c := range r.clients {
		c.endWarmup(r.originals)
	}
	replace := r.replaceOneByOne
	if r.allAtOnce {
		replace = r.replaceAllAtOnce
	}
	return r.underLoad(ctx, func() error {
		// A fixed delay would always hit the same phase of a proxy's periodic queries.
		if err := pause(ctx, time.Second+rand.N(2*time.Second)); err != nil {
			return err
		}
		if err := replace(ctx); err != nil {
			return err
		}
		return pause(ctx, recoveryTime)
	})
}

// underLoad sends requests to all proxies at the same moments while f runs. A slow response does not delay the next request.
func (r *dnsRun) underLoad(ctx context.Context, f func() error) error {
	loadCtx, cancel := context.WithCancel(ctx)
	var requests sync.WaitGroup
	requests.Go(func() {
		due := time.Now()
		for i := 0; pause(loadCtx, time.Until(due)) == nil; i++ {
			for _, c := range r.clients {
				if c.failure == nil {
					nodes := c.in.addrs()
					requests.Go(func() { c.send(ctx, nodes[i%len(nodes)], r.path) })
				}
			}
			due = due.Add(dnsRequestInterval)
		}
	})
	err := f()
	cancel()
	requests.Wait()
	return err
}

// startReplacement starts the task that replaces old.
func (r *dnsRun) startReplacement(old *task) (*task, error) {
	t, err := r.startTask()
	if err != nil {
		return nil, err
	}
	t.replaces = old
	r.replacements = append(r.replacements, t)
	return t, nil
}

// replaceOneByOne publishes a new task, stops an old one, removes its records, and goes on to the next.
func (r *dnsRun) replaceOneByOne(ctx context.Context) error {
	for i, old := range r.originals {
		t, err := r.startReplacement(old)
		if err != nil {
			return err
		}
		records := recordsOf(r.originals[i:], r.replacements)
		added := &records[len(records)-1]
		added.srvOnly = true
		if err := errors.Join(r.nameServer.publish(ctx, records), pause(ctx, addressDelay)); err != nil {
			return err
		}
		added.srvOnly = false
		if err := r.nameServer.publish(ctx, records); err != nil {
			return err
		}
		t.published = time.Now()
		if err := pause(ctx, overlapTime); err != nil {
			return err
		}
		old.stop()
		if err := r.nameServer.publish(ctx, records[1:]); err != nil {
			return err
		}
	}
	return nil
}

// replaceAllAtOnce replaces all records, and stops the old tasks as soon as the name server answers with the new ones.
func (r *dnsRun) replaceAllAtOnce(ctx context.Context) error {
	for _, old := range r.originals {
		if _, err := r.startReplacement(old); err != nil {
			return err
		}
	}
	if err := r.nameServer.publish(ctx, recordsOf(r.replacements)); err != nil {
		return err
	}
	var stops sync.WaitGroup
	for _, t := range r.replacements {
		t.published = time.Now()
		stops.Go(t.replaces.stop)
	}
	stops.Wait()
	return nil
}

// rows returns a row for each proxy, or a single one if the round has failed with err.
func (r *dnsRun) rows(err error) (rows []row) {
	if err != nil {
		return []row{{benchCase: r.benchCase, proxy: "all", failure: err}}
	}
	for _, c := range r.clients {
		var l figureList
		if c.failure == nil {
			l.add(sentRequests, float64(c.sent), "")
			l.add(failedRequests, float64(c.failed), "")
			l.add(slowestRequest, c.slowest.Seconds(), "s")
			l.figures = append(l.figures, replacementFigures(r.replacements, c.in.addrs())...)
		}
		rows = append(rows, row{benchCase: r.benchCase, proxy: c.proxy, figures: l.figures, failure: c.failure})
	}
	addExcessFailures(rows)
	return rows
}

// endWarmup resets the counts, and checks that every node uses all tasks.
func (c *dnsClient) endWarmup(tasks []*task) {
	c.sent = 0
	c.failed = 0
	c.slowest = 0
	for _, t := range tasks {
		if c.failure != nil {
			return
		}
		if _, ok := t.reachedBy(c.in.addrs()); !ok {
			c.failure = fmt.Errorf("a node sent no request to %s during the warm-up", t.name)
		}
	}
}

// send sends one request to a node and counts it.
func (c *dnsClient) send(ctx context.Context, node, path string) {
	began := time.Now()
	ok := c.succeeds(ctx, node, path)
	took := time.Since(began)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent++
	c.slowest = max(c.slowest, took)
	if !ok {
		c.failed++
	}
}

// succeeds reports whether a request gets a complete response with status 200 in time.
func (c *dnsClient) succeeds(ctx context.Context, node, path string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node+path, nil)
	if err != nil {
		return false
	}
	request.Header.Set(viaHeader, node)
	response, err := c.http.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.StatusCode == http.StatusOK
}
