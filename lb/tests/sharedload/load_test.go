package sharedload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// backend serves one request at a time.
type backend struct {
	slowdown time.Duration // a request takes that many times longer, in addition

	mu           sync.Mutex
	active, peak int
	busyUntil    time.Time
}

func (b *backend) add(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.active += n
	b.peak = max(b.peak, b.active)
}

// enqueue returns when a request will have been served.
func (b *backend) enqueue(work time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	wait := max(0, time.Until(b.busyUntil)) + work*(1+b.slowdown)
	b.busyUntil = time.Now().Add(wait)
	return wait
}

// takePeak returns the most requests that a backend has had at once since the last call.
func (c *cluster) takePeak() (peak int) {
	for _, b := range c.backends {
		b.mu.Lock()
		peak = max(peak, b.peak)
		b.peak = b.active
		b.mu.Unlock()
	}
	return peak
}

// request is a request at a backend.
type request struct {
	node   *node
	args   upstream.PickArgs
	server int
}

// open starts a request, which is sticky unless route is empty. It returns nil if the request gets no server.
func (n *node) open(route string) *request {
	r := &request{node: n}
	r.args.PlainStickyID = []byte(route)
	r.args.Now = n.cluster.now()
	r.args.SetHold(n.cluster.hold, true)
	if !r.pick(nil) {
		return nil
	}
	return r
}

func (r *request) pick(canceled <-chan struct{}) bool {
	c := r.node.cluster
	u := r.node.upstream
	r.args.Now = c.now()
	peer, err := u.Pool().Pick(&r.args)
	if err != nil {
		peer, _, err = upstream.WaitForPeer(&r.args, upstream.WaitOptions{Pool: u.PoolPointer(), Now: c.now, Done: canceled})
	}
	if err != nil {
		return false
	}
	r.server = int(peer.Addr.AddrPort.Port()) - 1
	c.backends[r.server].add(1)
	return true
}

func (n *node) mustOpen(route string) *request {
	n.cluster.t.Helper()
	r := n.open(route)
	if r == nil {
		n.cluster.t.Fatalf("%s finds no server", n.name)
	}
	return r
}

func (r *request) close() {
	c := r.node.cluster
	elapsed := time.Duration(c.now() - r.args.Now)
	c.backends[r.server].add(-1)
	r.node.upstream.Pool().Release(&r.args, upstream.AttemptOutcome{Now: c.now(), Status: 200, HeaderTime: elapsed, ResponseTime: elapsed})
}

// serve runs one request, and returns its latency.
func (n *node) serve(work time.Duration) time.Duration {
	start := time.Now()
	r := n.open("")
	if r == nil {
		n.cluster.t.Errorf("%s finds no server", n.name)
		return 0
	}
	time.Sleep(n.cluster.backends[r.server].enqueue(work)) // simulated
	r.close()
	return time.Since(start)
}

type latency struct{ mean, p99 time.Duration }

func (l latency) String() string {
	return fmt.Sprintf("mean %v, p99 %v", l.mean.Round(10*time.Microsecond), l.p99.Round(10*time.Microsecond))
}

func exponential(random *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(random.ExpFloat64() * float64(mean))
}

// sendPoisson loads the backends to 80 % through random nodes. Every call has the same arrivals and the same work.
func (c *cluster) sendPoisson(requests int, meanWork time.Duration) latency {
	random := rand.New(rand.NewPCG(1, 2))
	var capacity float64
	for _, b := range c.backends {
		capacity += 1 / float64(1+b.slowdown)
	}
	latencies := make([]time.Duration, requests)
	var running sync.WaitGroup
	for i := range latencies {
		time.Sleep(exponential(random, time.Duration(float64(meanWork)/capacity/0.8))) // simulated
		n := c.members[int(random.Float64()*float64(len(c.members)))]
		work := exponential(random, meanWork)
		running.Go(func() { latencies[i] = n.serve(work) })
	}
	running.Wait()
	latencies = latencies[requests/10:]
	slices.Sort(latencies)
	var sum time.Duration
	for _, l := range latencies {
		sum += l
	}
	return latency{mean: sum / time.Duration(len(latencies)), p99: latencies[len(latencies)*99/100]}
}

// saturate runs clients that send one request after another, and returns how many each has sent. Client i uses nodes[i%len(nodes)].
func saturate(nodes []*node, clients int, meanWork, duration time.Duration) []int {
	counts := make([]int, clients)
	end := time.Now().Add(duration)
	var running sync.WaitGroup
	for i := range counts {
		running.Go(func() {
			random := rand.New(rand.NewPCG(uint64(i), 0))
			for time.Now().Before(end) && nodes[i%len(nodes)].serve(exponential(random, meanWork)) > 0 {
				counts[i]++
			}
		})
	}
	running.Wait()
	return counts
}

func sum(list []int) (total int) {
	for _, n := range list {
		total += n
	}
	return total
}
