package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// arrival is one request of a Poisson load. Its times count from the start of the round.
type arrival struct {
	due         time.Duration
	node        int // below balanceNodes
	serviceTime time.Duration
	completed   time.Duration // set by runArrivals
}

// arrivals returns the requests of one round, including its warm-up. The same arguments give the same requests.
func (w workload) arrivals(seed, round int) (list []arrival) {
	random := rand.New(rand.NewPCG(uint64(seed), uint64(round)))
	exponential := func(mean time.Duration) time.Duration { return time.Duration(random.ExpFloat64() * float64(mean)) }
	interval := time.Duration(float64(time.Second) / w.rate())
	for due := exponential(interval); due < w.warmup()+w.duration; due += exponential(interval) {
		list = append(list, arrival{due: due, node: random.IntN(balanceNodes), serviceTime: exponential(w.serviceTime)})
	}
	return list
}

// runArrivals sends each request when it is due, however many are unanswered, and waits for the responses. It fails if a request fails.
func runArrivals(ctx context.Context, addrs []string, arrivals []arrival, begin time.Time) error {
	timer, err := newPreciseTimer()
	if err != nil {
		return err
	}
	defer timer.close()
	pools := make([]clientPool, len(addrs))
	for i, addr := range addrs {
		pools[i] = clientPool{addr: addr, idle: make(chan *steadyClient, len(arrivals))}
		defer pools[i].close()
	}
	errs := make([]error, len(arrivals))
	var all sync.WaitGroup
	for i := range arrivals {
		a := &arrivals[i]
		errs[i] = cmp.Or(ctx.Err(), timer.sleepUntil(begin.Add(a.due)))
		if errs[i] != nil {
			break
		}
		all.Go(func() {
			errs[i] = pools[a.node%len(pools)].send(a.serviceTime)
			a.completed = time.Since(begin)
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}

// clientPool holds the keepalive connections to one node.
type clientPool struct {
	addr string
	idle chan *steadyClient // has capacity for all of them
}

// send sends a request for a serialBackend and reads the response.
func (p clientPool) send(serviceTime time.Duration) error {
	var client *steadyClient
	select {
	case client = <-p.idle:
	default:
		conn, err := dial(p.addr, benchCase{})
		if err != nil {
			return err
		}
		client = &steadyClient{conn: conn, r: bufio.NewReader(conn)}
	}
	client.conn.SetDeadline(time.Now().Add(20 * time.Second))
	client.request = fmt.Appendf(client.request[:0], "GET /1k?%dus HTTP/1.1\r\nHost: a\r\n\r\n", serviceTime.Microseconds())
	if err := client.exchange(); err != nil {
		client.conn.Close()
		return err
	}
	p.idle <- client
	return nil
}

func (p clientPool) close() {
	close(p.idle)
	for client := range p.idle {
		client.conn.Close()
	}
}
