package main

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// loadResult is the result of one run of a load generator.
type loadResult struct {
	Requests int
	Failed   int           // non-200 responses, broken connections and timeouts
	Took     time.Duration // as measured by the load generator
	P50, P99 time.Duration
	Worst    time.Duration // zero if not reported

	// The proxy's CPU time and memory, if the load generator has measured them.
	CPU        time.Duration
	ResidentKB int
}

// requestHeader returns the case's request line and headers in wire format.
func (c benchCase) requestHeader(addr string) string {
	method := "GET"
	host := cmp.Or(c.host, addr)
	var b strings.Builder
	if c.post > 0 {
		method = "POST"
	}
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: %s\r\n", method, c.path, host)
	for _, f := range c.headers {
		b.WriteString(f + "\r\n")
	}
	if c.post > 0 {
		fmt.Fprintf(&b, "Content-Length: %d\r\n", c.post)
	}
	b.WriteString("\r\n")
	return b.String()
}

// dial connects to a proxy without verifying its self-signed certificate.
func dial(addr string, c benchCase) (net.Conn, error) {
	if c.key == plain {
		return net.DialTimeout("tcp", addr, 5*time.Second)
	}
	dialer := &net.Dialer{Timeout: 5 * time.Second}
	return tls.DialWithDialer(dialer, "tcp", addr, &tls.Config{InsecureSkipVerify: true})
}

// x25519Config returns a client's TLS settings that give all proxies the same key exchange. Only some support ML-KEM, Go's default.
func x25519Config(protocols ...string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, NextProtos: protocols, CurvePreferences: []tls.CurveID{tls.X25519}}
}

// probe sends one request of the case on a new connection and checks the response's status and length.
func probe(addr string, c benchCase) error {
	if c.load == datagrams {
		return probeUDP(addr)
	}
	if c.load == http3Load {
		return probeHTTP3(addr, c)
	}
	conn, err := dial(addr, c)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := io.WriteString(conn, c.requestHeader(addr)+strings.Repeat("x", c.post)); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body := io.Reader(resp.Body)
	if c.gzip > 0 {
		body, err = gzip.NewReader(body)
		if err != nil {
			return fmt.Errorf("response is not compressed: %w", err)
		}
	}
	n, err := io.Copy(io.Discard, body)
	if err != nil {
		return err
	}
	want := int64(1 << 10)
	switch c.path {
	case "/100k":
		want = 100 << 10
	case "/30k":
		want = 30 << 10
	case "/10m":
		want = 10 << 20
	}
	if resp.StatusCode != http.StatusOK || n != want {
		return fmt.Errorf("got %s with %d bytes, want 200 with %d", resp.Status, n, want)
	}
	return nil
}

// runWrk runs wrk for d on the load generator's CPUs.
func (b *bench) runWrk(ctx context.Context, in *instance, c benchCase, d time.Duration) (loadResult, error) {
	args := []string{"-c", b.loadCPUs, "wrk", "-t1", fmt.Sprint("-c", c.conns), fmt.Sprintf("-d%.0fs", d.Seconds()), "--latency"}
	for _, f := range c.headers {
		args = append(args, "-H", f)
	}
	if c.host != "" {
		args = append(args, "-H", "Host: "+c.host)
	}
	if c.close {
		args = append(args, "-H", "Connection: close")
	}
	if c.post > 0 || c.site == phpSite {
		script := filepath.Join(b.dir, c.name+".lua")
		text := phpSiteScript
		if c.post > 0 {
			text = fmt.Sprintf("wrk.method = 'POST'\nwrk.body = string.rep('x', %d)\n", c.post)
		}
		if err := os.WriteFile(script, []byte(text), 0o644); err != nil {
			return loadResult{}, err
		}
		args = append(args, "-s", script)
	}
	text, err := b.slicer.output(exec.CommandContext(ctx, "taskset", append(args, in.url)...))
	if err != nil {
		return loadResult{}, fmt.Errorf("wrk: %w: %s", err, text)
	}
	return parseWrk(string(text))
}

// parseWrk parses the output of wrk --latency.
func parseWrk(text string) (loadResult, error) {
	var o loadResult
	m := regexp.MustCompile(`(\d+) requests in ([0-9.]+)(us|ms|s|m|h),`).FindStringSubmatch(text)
	if m == nil {
		return o, fmt.Errorf("no request count in wrk's output: %s", text)
	}
	var err error
	o.Requests, err = strconv.Atoi(m[1])
	if err != nil {
		return o, fmt.Errorf("wrk: %w", err)
	}
	o.Took, err = time.ParseDuration(m[2] + m[3])
	if err != nil {
		return o, fmt.Errorf("wrk: %w", err)
	}
	for percent, to := range map[string]*time.Duration{"50": &o.P50, "99": &o.P99} {
		m := regexp.MustCompile(`\n\s+` + percent + `%\s+([0-9.]+(?:us|ms|s|m|h))`).FindStringSubmatch(text)
		if m == nil {
			return o, fmt.Errorf("wrk printed no %s%% line: %s", percent, text)
		}
		*to, err = time.ParseDuration(m[1])
		if err != nil {
			return o, fmt.Errorf("wrk: %w", err)
		}
	}
	if m := regexp.MustCompile(`Non-2xx or 3xx responses: (\d+)`).FindStringSubmatch(text); m != nil {
		o.Failed, _ = strconv.Atoi(m[1]) // digits only
	}
	if m := regexp.MustCompile(`Socket errors: connect (\d+), read (\d+), write (\d+), timeout (\d+)`).FindStringSubmatch(text); m != nil {
		for _, n := range m[1:] {
			count, _ := strconv.Atoi(n) // digits only
			o.Failed += count
		}
	}
	return o, nil
}
