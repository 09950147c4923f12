//go:build linux && amd64 && !race

package requestcost

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestMain(m *testing.M) { harness.Main(m) }

// A workload is a request that weir proxies over keepalive connections or serves from its cache, and that gets a response of 1 KB.
type workload struct {
	name     string
	request  string
	tls      bool
	http     string // additional directives in the http block
	upstream string // additional directives in the upstream block
	server   string // additional directives in the server block
}

const (
	getRequest  = "GET /1k HTTP/1.1\r\nHost: example.com\r\n\r\n"
	postRequest = "POST /1k HTTP/1.1\r\nHost: example.com\r\nContent-Type: text/plain\r\nContent-Length: 200\r\n\r\n"

	browserRequest = "GET /1k?page=2 HTTP/1.1\r\nHost: example.com\r\n" +
		"User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0\r\n" +
		"Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8\r\n" +
		"Accept-Language: en-GB,en;q=0.7\r\nAccept-Encoding: gzip, deflate, br, zstd\r\nCookie: theme=dark\r\n\r\n"
)

var workloads = []workload{
	{name: "get", request: getRequest},
	{name: "post", request: postRequest + strings.Repeat("x", 200)},
	{
		name:     "https-logged",
		request:  browserRequest,
		tls:      true,
		upstream: "zone backends 64k;",
		server:   "server_name example.com; status_zone site; access_log access.log combined buffer=64k;",
	},
	{
		name:    "cache-hit",
		request: getRequest,
		http:    "proxy_cache_path cache keys_zone=pages:1m;",
		server:  "proxy_cache pages; proxy_cache_valid 1h;",
	},
}

func TestRequestCostMatchesBudget(t *testing.T) {
	testtier.Slow(t)
	for _, w := range workloads {
		t.Run(w.name, func(t *testing.T) {
			got := measure(t, w)
			if golden.Updating() {
				golden.Compare(t, budgetFile(w.name), got.String())
			}
			budget := readBudget(t, w.name)
			t.Logf("%d instructions, with a budget of %d\n%s", got.totals[instructions], budget.totals[instructions], got.changedFunctions(budget))
			if list := got.deviations(budget); len(list) > 0 {
				t.Errorf("%s\nIf that is intended, run `make request-cost UPDATE=1` and give the reason in the commit message.", strings.Join(list, "\n"))
			}
		})
	}
}

func TestUnbufferedLogExceedsBudget(t *testing.T) {
	testtier.Slow(t)
	got := measure(t, workload{request: getRequest, server: "access_log access.log;"})
	list := strings.Join(got.deviations(readBudget(t, "get")), "\n")
	if err := harness.ContainsAll(list, instructions, systemCalls, clockReads); err != nil {
		t.Error(err)
	}
}

func TestToleranceIsTwoPercent(t *testing.T) {
	budget := cost{totals: map[string]int{instructions: 10_000, systemCalls: 5}}
	for _, c := range []struct{ instructions, systemCalls, deviations int }{
		{10_200, 5, 0}, {9_800, 5, 0}, {10_201, 5, 1}, {9_799, 5, 1}, {10_000, 6, 1},
	} {
		got := cost{totals: map[string]int{instructions: c.instructions, systemCalls: c.systemCalls}}
		if list := got.deviations(budget); len(list) != c.deviations {
			t.Errorf("%+v: got %q", c, list)
		}
	}
}

func budgetFile(name string) string { return filepath.Join("testdata", name+".txt") }

func readBudget(t *testing.T, name string) cost {
	t.Helper()
	text, err := os.ReadFile(budgetFile(name))
	if err != nil {
		t.Fatal(err)
	}
	budget, err := parseCost(string(text))
	if err != nil {
		t.Fatalf("%s: %v", budgetFile(name), err)
	}
	return budget
}

// measure returns the cost of the cheapest of a few requests. The others may reset a timer or refill the allocator's cache.
func measure(t *testing.T, w workload) cost {
	const (
		// The warm-up fills the pools and grows the stack. It is long because Go caches a type assertion only once in 1,024 times.
		warmUpRequests   = 5000
		measuredRequests = 3
	)
	binary := os.Getenv("WEIR")
	if binary == "" {
		binary = testbuild.UnoptimizedWeir(t)
	}
	symbols, err := readSymbols(binary)
	if err != nil {
		t.Fatal(err)
	}
	weir, conn := startWeir(t, binary, w)
	responses := bufio.NewReader(conn)
	for range warmUpRequests {
		roundTrip(t, conn, responses, w.request)
	}
	now := readClocks(t)
	roundTrip(t, conn, responses, w.request) // meanwhile, the scheduler runs all timers that are due by now
	tr := startTracer(t, weir, symbols, now)
	var costs []cost
	for range measuredRequests {
		roundTrip(t, conn, responses, w.request)
		costs = append(costs, tr.take(t))
	}
	return slices.MinFunc(costs, func(a, b cost) int { return a.totals[instructions] - b.totals[instructions] })
}

func roundTrip(t *testing.T, conn net.Conn, responses *bufio.Reader, request string) {
	t.Helper()
	if err := conn.SetDeadline(time.Now().Add(harness.Timeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(responses, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != responseBody {
		t.Fatalf("status %s, body %q, error %v", resp.Status, body, err)
	}
}

const confTemplate = `worker_processes 1;
pid weir.pid;
error_log stderr warn;
events {}
http {
    access_log off;
    keepalive_requests 100000;
    %s
    upstream backends { server %s; server %s; keepalive 16; keepalive_requests 100000; %s }
    proxy_http_version 1.1;
    proxy_set_header Connection "";
    proxy_set_header Host $host;
    proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
    server {
        %s
        %s
        location / { proxy_pass http://backends; }
    }
}
`

// runtimeSettings make the runtime execute the same instructions on all CPU models. The features that remain on are those of AES-GCM.
const runtimeSettings = "GODEBUG=asyncpreemptoff=1,cpu.all=off,cpu.aes=on,cpu.pclmulqdq=on,cpu.sse41=on,cpu.ssse3=on"

// startWeir starts weir with its backends, and connects to it. It does not use package process, whose wait for the exit would
// receive the tracer's events.
func startWeir(t *testing.T, binary string, w workload) (*os.Process, net.Conn) {
	dir := program.PublicTempDir(t)
	addr := harness.FreeAddress(t)
	listen := "listen " + addr + ";"
	if w.tls {
		listen = "listen " + addr + " ssl; ssl_certificate site.crt; ssl_certificate_key site.key;"
		if err := harness.NewKeyPair(t).Write(dir, "site"); err != nil {
			t.Fatal(err)
		}
	}
	conf := filepath.Join(dir, "weir.conf")
	text := fmt.Sprintf(confTemplate, w.http, startBackend(t), startBackend(t), w.upstream, listen, w.server)
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	output, err := os.Create(filepath.Join(dir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	cmd := exec.Command(binary, "-p", dir, "-c", conf)
	cmd.Env = []string{runtimeSettings, "GOGC=off", "HOME=" + dir}
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // both fail if the tracer has seen the exit
		_ = cmd.Wait()
		if lines := process.LastLines(output.Name(), 20); t.Failed() && lines != "" {
			t.Log("weir's output:", lines)
		}
	})
	if err := harness.WaitFor(t.Context(), func() error { return harness.ProbeTCP(addr) }); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if w.tls {
		return cmd.Process, tls.Client(conn, &tls.Config{ServerName: "example.com", InsecureSkipVerify: true})
	}
	return cmd.Process, conn
}

var responseBody = strings.Repeat("0123456789abcdef", 64)

// startBackend returns the address of a server that responds with the headers of nginx, in one write.
func startBackend(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Server", "nginx/1.22.1")
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Connection", "keep-alive")
		_, _ = io.WriteString(w, responseBody) // the client notices an error
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}
