package main

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/monitor"
)

// sendFailingRequests sends requests that fail before a location is selected, in an upstream, and after internal
// redirects. It uses HTTP/1 and HTTP/2.
func (s *statefulInstance) sendFailingRequests(pinned ...*pinnedClient) {
	s.t.Helper()
	for _, text := range []string{
		"BAD\r\n\r\n", "GET /../x HTTP/1.0\r\n\r\n", "GET / HTTP/1.1\r\n\r\n", "GET / HTTP/3.0\r\n\r\n", "GET / HTTP/1.1\r\nHost: incomplete",
		"GET /" + strings.Repeat("x", 9000) + " HTTP/1.0\r\n\r\n", "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: x\r\n\r\n", "GET /close HTTP/1.0\r\n\r\n",
	} {
		conn, err := net.Dial("tcp", s.address)
		if err != nil {
			s.t.Fatal(err)
		}
		_, _ = io.WriteString(conn, text) // weir may close first
		_ = conn.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, conn)
		conn.Close()
	}
	// weir may close a keepalive connection between two requests, so each HTTP/1 request gets its own.
	http1 := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: timeout}
	pinned = append(pinned, s.connect(true))
	for _, path := range []string{"/dead?token=secret", "/redirected", "/cycle"} {
		for _, c := range pinned {
			c.get(path)
		}
		resp, err := http1.Get("http://" + s.address + path)
		if err != nil {
			s.t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, resp.Body) // only the status is counted
		resp.Body.Close()
	}
	s.connect(true).get("/%2e%2e/x")
}

// TestStatsEqualAccessLog checks the counts across a reload, a rolled-back upgrade and two upgrades, under traffic.
func TestStatsEqualAccessLog(t *testing.T) {
	t.Parallel()
	s := &statefulInstance{upgradeInstance: &upgradeInstance{instance: newInstance(t), address: loopback.FreeAddr(t).String()}}
	s.write("one", "", `listen `+s.address+`; http2 on; keepalive_requests 10000000; add_header X-Pid $pid always; access_log DIR/access.log status;
		location /echo { proxy_pass http://`+echoServer(t)+`; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; proxy_http_version 1.1; }
		location /dead { proxy_pass http://unix:DIR/none; error_page 502 /; }
		location /redirected { try_files /none /dead; }
		location /cycle { rewrite ^ /cycle last; }
		location /close { return 444; }`)
	writeFile(t, s.conf, strings.Replace(s.read(s.conf), "http {", "http { log_format status $status;", 1))
	s.start()
	t.Cleanup(s.stopAll)
	s.eventually("response", func() bool { return s.get() == "one" })
	s.sendFailingRequests()
	s.signal("reload")
	s.sendFailingRequests()

	old := s.connect(true)
	pid, result := s.beginUpgrade("50s")
	s.sendFailingRequests(old)
	s.kill(pid, syscall.SIGQUIT)
	if stderr := <-result; !strings.Contains(stderr, "keeps serving") {
		t.Fatalf("no rollback: %q", stderr)
	}
	clients := startTraffic(t, s.address, 1)
	replaced := []int{pid}
	for range 2 {
		replaced = append(replaced, s.servingPID())
		if stderr, code := s.upgrade("--watch", "100ms"); code != 0 {
			t.Fatal(stderr)
		}
		s.sendFailingRequests()
	}
	clients.stopAndCheck(s.instance)
	for _, pid := range replaced {
		s.eventually("exit of an old process", func() bool { return s.exited(pid) })
	}

	var logged, counted [6]uint64
	var node monitor.NodeActivity
	defer func() { t.Logf("by status class: logged %v, counted %v", logged, counted) }()
	s.eventually("counts that equal the access log", func() bool {
		logged = [6]uint64{}
		for status := range strings.FieldsSeq(s.read(s.dir + "/access.log")) {
			n, _ := strconv.Atoi(status)
			logged[n/100]++
		}
		a, err := controltest.NewClient(s.dir + "/weir.control.sock").TrafficCounters(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		node = a.ByNode[0]
		counted = node.Series[0].Counts.Classes
		return counted == logged
	})
	sums := map[stats.SeriesKind]uint64{}
	for _, series := range node.Series {
		sums[series.Key.Kind] += series.Counts.Requests()
	}
	if sums[stats.Server] != sums[stats.Total] || sums[stats.Location] != sums[stats.Total] {
		t.Errorf("got requests %v, want the same for servers, locations and the total", sums)
	}
	var clientErrors uint64
	for _, row := range monitor.NewRankings(node.Top, monitor.MaxTopListLen).ClientsByErrors {
		clientErrors += row.Errors
	}
	args := []string{"requests", "--failed", "-o", "json", "--limit", "1000", "-c", s.conf}
	out, err := exec.CommandContext(t.Context(), testbuild.Weir(t), args...).Output()
	var r monitor.TraceList
	if err != nil || json.Unmarshal(out, &r) != nil || strings.Contains(string(out), "secret") {
		t.Fatalf("weir requests: %v: %s", err, out)
	}
	if clientErrors != logged[5] || len(r.Requests) != int(logged[5]) {
		t.Errorf("got %d errors of top clients and %d traces, want %d", clientErrors, len(r.Requests), logged[5])
	}
}
