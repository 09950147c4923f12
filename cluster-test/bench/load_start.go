package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// startTimeout is how long a proxy may take to start or reload.
	startTimeout = 30 * time.Second
	// reloadMargin is how long requests are timed before and after a reload.
	reloadMargin = 200 * time.Millisecond
)

// measureStarts restarts each proxy in every round. It times either the startup or a reload under load.
func (b *bench) measureStarts(ctx context.Context, c benchCase) []row {
	candidates := b.proxiesFor(c)
	rows := make([]row, len(candidates))
	for i, p := range candidates {
		rows[i] = row{benchCase: c, proxy: p.name}
	}
	for round := range b.rounds {
		for i := range candidates {
			if round%2 == 1 {
				i = len(candidates) - 1 - i
			}
			if rows[i].failure != nil || ctx.Err() != nil {
				continue
			}
			s, err := b.sampleStart(ctx, candidates[i], c)
			rows[i].samples = append(rows[i].samples, s)
			rows[i].failure = err
		}
		fmt.Fprintf(b.progress, "  round %d of %d\r", round+1, b.rounds)
	}
	return fillRatios(rows)
}

func (b *bench) sampleStart(ctx context.Context, p proxy, c benchCase) (s sample, err error) {
	begin := time.Now()
	in, err := p.launch(b.base, c, b.proxyCPUs)
	if err != nil {
		return s, err
	}
	defer in.stop()
	err = in.awaitRevision(ctx, c, begin)
	s.Took = time.Since(begin)
	if err == nil && c.load == reloads {
		s.loadResult, err = in.reload(ctx, c)
	}
	if err == nil {
		s.cpu, err = cpuTime(in.PID())
	}
	s.cost = float64(s.Took.Microseconds()) / 1e3
	return s, err
}

// awaitRevision polls every millisecond until a response comes from the latest configuration.
func (in *instance) awaitRevision(ctx context.Context, c benchCase, begin time.Time) error {
	for {
		revision, err := in.fetchRevision(c)
		if err == nil && revision == fmt.Sprint(in.setup.revision) {
			return nil
		}
		select {
		case <-in.Done():
			return in.ExitError()
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Millisecond):
		}
		if time.Since(begin) > startTimeout {
			return fmt.Errorf("%s is not ready after %v: configuration revision %q, %w", in.Name(), startTimeout, revision, err)
		}
	}
}

// fetchRevision sends a request on a new connection and returns the revision of the configuration that served it.
func (in *instance) fetchRevision(c benchCase) (string, error) {
	conn, err := dial(in.addr, c)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(startTimeout))
	if _, err := io.WriteString(conn, c.requestHeader(in.addr)); err != nil {
		return "", err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("unexpected response %s", resp.Status)
	}
	return resp.Header.Get("X-Edition"), err
}

// reload changes the configuration. It returns the time from the signal to the first response from the new
// configuration, and the latencies that other clients saw meanwhile.
func (in *instance) reload(ctx context.Context, c benchCase) (loadResult, error) {
	stop := make(chan struct{})
	clients := make([]steadyClient, c.conns)
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() { clients[i].runUntilStopped(in.addr, c, stop) })
	}
	time.Sleep(reloadMargin)
	in.setup.revision++
	err := os.WriteFile(in.conf, []byte(in.proxy.conf(in.setup)), 0o644)
	begin := time.Now()
	var took time.Duration
	if err == nil {
		in.Signal(in.proxy.reload)
		err = in.awaitRevision(ctx, c, begin)
		took = time.Since(begin)
	}
	time.Sleep(reloadMargin)
	close(stop)
	all.Wait()
	o := summarize(clients, took)
	for _, s := range clients {
		o.Worst = max(o.Worst, slices.Max(append(s.times, 0)))
	}
	return o, err
}

// runUntilStopped sends requests at the case's rate until stop is closed. Like a browser, it retries a request if the
// proxy closed the reused connection.
func (s *steadyClient) runUntilStopped(addr string, c benchCase, stop <-chan struct{}) {
	tick := time.NewTicker(time.Second * time.Duration(c.conns) / time.Duration(c.rate))
	defer tick.Stop()
	s.request = []byte(c.requestHeader(addr))
	for {
		select {
		case <-stop:
			if s.conn != nil {
				s.conn.Close()
			}
			return
		case <-tick.C:
		}
		begin := time.Now()
		used := s.conn != nil
		err := s.send(addr, c)
		if err != nil && used {
			err = s.send(addr, c)
		}
		if err != nil {
			s.failed++
			continue
		}
		s.times = append(s.times, time.Since(begin))
	}
}

// send sends a request, connecting first if needed.
func (s *steadyClient) send(addr string, c benchCase) (err error) {
	if s.conn == nil {
		s.conn, err = dial(addr, c)
		if err != nil {
			s.conn = nil
			return err
		}
		s.conn.SetDeadline(time.Now().Add(startTimeout))
		s.r = bufio.NewReader(s.conn)
	}
	err = s.exchange()
	if err != nil {
		s.conn.Close()
		s.conn = nil
	}
	return err
}
