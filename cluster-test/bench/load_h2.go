package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"time"
)

// runH2Load runs h2load with a request count that takes about d, because with a duration h2load never finishes against
// nginx. h2load reports no quantiles, so P50 holds the mean and P99 the maximum.
func (b *bench) runH2Load(ctx context.Context, in *instance, c benchCase, d time.Duration) (loadResult, error) {
	minRequests := 8 * c.conns * c.streams
	if in.rate == 0 { // the first run calibrates the request count
		first, err := b.h2load(ctx, in, c, minRequests)
		if err != nil {
			return loadResult{}, err
		}
		o, err := b.h2load(ctx, in, c, max(int(in.rate*d.Seconds()), minRequests))
		o.Requests += first.Requests
		o.Took += first.Took
		return o, err
	}
	return b.h2load(ctx, in, c, max(int(in.rate*d.Seconds()), minRequests))
}

// h2load sends n requests.
func (b *bench) h2load(ctx context.Context, in *instance, c benchCase, n int) (loadResult, error) {
	args := []string{"-c", b.loadCPUs, "h2load", "-t1", fmt.Sprint("-c", c.conns), fmt.Sprint("-m", c.streams), fmt.Sprint("-n", n)}
	for _, f := range c.headers {
		args = append(args, "-H", f)
	}
	text, err := b.slicer.output(exec.CommandContext(ctx, "taskset", append(args, in.url)...))
	if err != nil {
		return loadResult{}, fmt.Errorf("h2load: %w: %s", err, text)
	}
	o, err := parseH2load(string(text))
	if err == nil && o.Took > 0 {
		in.rate = float64(o.Requests) / o.Took.Seconds()
	}
	return o, err
}

// parseH2load parses the output of h2load.
func parseH2load(text string) (loadResult, error) {
	var o loadResult
	m := regexp.MustCompile(`finished in ([0-9.]+(?:us|ms|s)),`).FindStringSubmatch(text)
	n := regexp.MustCompile(`, (\d+) done, (\d+) succeeded, (\d+) failed`).FindStringSubmatch(text)
	l := regexp.MustCompile(`time for request:\s+\S+\s+([0-9.]+(?:us|ms|s))\s+([0-9.]+(?:us|ms|s))`).FindStringSubmatch(text)
	if m == nil || n == nil || l == nil {
		return o, fmt.Errorf("h2load printed no result: %s", text)
	}
	var err error
	for i, to := range []*time.Duration{&o.Took, &o.P99, &o.P50} {
		*to, err = time.ParseDuration([]string{m[1], l[1], l[2]}[i])
		if err != nil {
			return o, fmt.Errorf("h2load: %w", err)
		}
	}
	o.Requests, _ = strconv.Atoi(n[2]) // the regexp matches digits only
	o.Failed, _ = strconv.Atoi(n[3])
	return o, nil
}

// openOneH2 opens an HTTP/2 connection, sends one request and leaves the connection open.
func openOneH2(addr string, c benchCase) (net.Conn, error) {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 5 * time.Second}, "tcp", addr, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err != nil {
		return nil, err
	}
	tr := &http.Transport{
		ForceAttemptHTTP2: true,
		DialTLSContext:    func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	req, err := http.NewRequest(http.MethodGet, "https://"+addr+c.path, nil)
	if err != nil {
		conn.Close()
		return nil, err
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		conn.Close()
		return nil, err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.ProtoMajor != 2 {
		conn.Close()
		return nil, fmt.Errorf("incomplete HTTP/2 response: %s, %w", resp.Proto, err)
	}
	return conn, nil
}
