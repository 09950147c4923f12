package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// runLoadProcess runs a load that wrk cannot generate in a child process on the load generator's CPUs. The child,
// "bench KIND CASE ADDRESS TIME RATE", prints its result as JSON.
func (b *bench) runLoadProcess(ctx context.Context, kind string, in *instance, c benchCase, d time.Duration) (loadResult, error) {
	self, err := os.Executable()
	if err != nil {
		return loadResult{}, err
	}
	addr := in.addr
	pids := strconv.Itoa(in.PID())
	if c.loadsAllNodes() {
		for _, other := range in.otherNodes {
			pids += fmt.Sprint(",", other.PID())
		}
		addr = strings.Join(in.addrs(), ",")
	}
	cmd := exec.CommandContext(ctx, "taskset", "-c", b.loadCPUs, self, kind, c.name, addr, d.String(), strconv.Itoa(c.rate))
	cmd.Env = append(os.Environ(), proxyPIDVariable+"="+pids)
	text, err := b.slicer.output(cmd)
	if err != nil {
		return loadResult{}, fmt.Errorf("%s load: %w: %s", kind, err, bytes.TrimSpace(text))
	}
	var o loadResult
	return o, json.Unmarshal(text, &o)
}

// loadMain is the entry point of that child process.
func loadMain(run func(addr string, c benchCase, d time.Duration) (loadResult, error), args []string) error {
	if len(args) != 4 {
		return fmt.Errorf("a load generator needs the arguments CASE ADDRESS TIME RATE")
	}
	chosen, err := selectCases(args[0], false)
	if err != nil {
		return err
	}
	d, err := time.ParseDuration(args[2])
	if err != nil {
		return err
	}
	chosen[0].rate, err = strconv.Atoi(args[3])
	if err != nil {
		return err
	}
	o, err := run(args[1], chosen[0], d)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(o)
}

// runSteady spreads the rate evenly over the connections. Latency counts from when a request was due, to avoid
// coordinated omission when a proxy stalls.
func runSteady(addr string, c benchCase, d time.Duration) (loadResult, error) {
	if c.rate <= 0 || c.conns <= 0 {
		return loadResult{}, fmt.Errorf("case %s has no rate", c.name)
	}
	clients := make([]steadyClient, c.conns)
	for i := range clients {
		conn, err := dial(addr, c)
		if err != nil {
			return loadResult{}, fmt.Errorf("connecting for a steady load: %w", err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(d + 10*time.Second))
		s := &clients[i]
		s.conn = conn
		s.request = []byte(c.requestHeader(addr) + strings.Repeat("x", c.post))
		length := &countingReader{r: conn}
		s.r = bufio.NewReader(length)
		if err := s.exchange(); err != nil {
			return loadResult{}, err
		}
		s.response = make([]byte, length.n)
	}
	interval := time.Second * time.Duration(c.conns) / time.Duration(c.rate)
	begin := time.Now()
	var all sync.WaitGroup
	for i := range clients {
		first := begin.Add(interval * time.Duration(i) / time.Duration(c.conns))
		all.Go(func() { clients[i].run(first, interval, begin.Add(d)) })
	}
	all.Wait()
	return summarize(clients, time.Since(begin)), nil
}

type steadyClient struct {
	conn     net.Conn
	r        *bufio.Reader
	request  []byte
	response []byte // sized to the first response
	times    []time.Duration
	failed   int
}

func (s *steadyClient) run(due time.Time, interval time.Duration, end time.Time) {
	for ; due.Before(end); due = due.Add(interval) {
		time.Sleep(time.Until(due))
		if err := s.fastExchange(); err != nil {
			s.failed++
			return // this client stops; its remaining requests are not counted
		}
		s.times = append(s.times, time.Since(due))
	}
}

type countingReader struct {
	r io.Reader
	n int
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += n
	return n, err
}

// fastExchange is exchange for a response of known length. It skips parsing so that the client is not the bottleneck.
func (s *steadyClient) fastExchange() error {
	if _, err := s.conn.Write(s.request); err != nil {
		return err
	}
	if _, err := io.ReadFull(s.r, s.response); err != nil {
		return err
	}
	if !bytes.HasPrefix(s.response, []byte("HTTP/1.1 200 ")) {
		return fmt.Errorf("unexpected response %.20q", s.response)
	}
	return nil
}

func (s *steadyClient) exchange() error {
	if _, err := s.conn.Write(s.request); err != nil {
		return err
	}
	resp, err := http.ReadResponse(s.r, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("unexpected response %s", resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

func summarize(clients []steadyClient, took time.Duration) loadResult {
	o := loadResult{Took: took}
	var times []time.Duration
	for _, s := range clients {
		times = append(times, s.times...)
		o.Failed += s.failed
	}
	o.Requests = len(times)
	if o.Requests > 0 {
		slices.Sort(times)
		o.P50 = times[o.Requests/2]
		o.P99 = times[o.Requests*99/100]
	}
	return o
}
