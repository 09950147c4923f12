package traffic

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// quicSite is a weir process with HTTP/3 in front of a backend that echoes request bodies.
type quicSite struct {
	*harness.WeirProcess
	t        *testing.T
	received atomic.Int64
	release  func() // ends the responses to /held
}

func startQUICSite(t *testing.T, binary string) *quicSite {
	t.Helper()
	s := &quicSite{t: t, WeirProcess: &harness.WeirProcess{Dir: t.TempDir(), Addr: harness.FreeAddress(t)}}
	released := make(chan struct{})
	s.release = sync.OnceFunc(func() { close(released) })
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path != "/held" {
			s.received.Add(1)
			w.Write(body)
			return
		}
		w.(http.Flusher).Flush()
		<-released
		w.Write(harness.LargePage)
	}))
	t.Cleanup(backend.Close)
	t.Cleanup(s.release)
	s.Servers = []string{backend.Listener.Addr().String()}
	harness.WriteGuideCert(t, s.Dir)
	s.writeConf(0)
	var err error
	s.Process, err = process.Start(process.Options{
		Name:    "weir",
		Program: binary,
		Args:    []string{"-p", s.Dir, "-c", s.ConfPath()},
		LogFile: filepath.Join(s.Dir, "output"),
	})
	s.track(err)
	if err := s.AwaitReady(t.Context(), harness.Timeout, func() error {
		return exec.Command(binary, "status", "-p", s.Dir, "-c", s.ConfPath()).Run()
	}); err != nil {
		t.Fatal(err)
	}
	return s
}

// track stops the current process when the test ends.
func (s *quicSite) track(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err, s.log())
	}
	p := s.Process
	s.t.Cleanup(func() { p.Stop(syscall.SIGTERM, harness.Timeout) })
}

// writeConf writes a configuration whose QUIC settings depend on the generation.
func (s *quicSite) writeConf(generation int) {
	s.ReplaceConf(s.t, program.KeepRoot()+fmt.Sprintf(`worker_processes 2; error_log error.log notice; pid weir.pid; events {}
		http { access_log off; keepalive_requests 100000000; client_body_temp_path body; proxy_temp_path proxy;
			upstream app { server %s; keepalive 16; }
			server { listen %s ssl; listen %[2]s quic reuseport; ssl_certificate guide.crt; ssl_certificate_key guide.key;
				http3_max_concurrent_streams %d; quic_retry %s; proxy_http_version 1.1; proxy_set_header Connection "";
				location / { proxy_pass http://app; } location /held { proxy_pass http://app; proxy_buffering off; proxy_read_timeout 1h; } } }`,
		s.Servers[0], s.Addr, 100+generation, []string{"off", "on"}[generation%2]))
}

func (s *quicSite) log() string {
	text, _ := os.ReadFile(filepath.Join(s.Dir, "error.log"))
	return string(text)
}

func (s *quicSite) cli(args ...string) {
	s.t.Helper()
	if out, err := exec.Command(testbuild.Weir(s.t), append(args, "-p", s.Dir, "-c", s.ConfPath())...).CombinedOutput(); err != nil {
		s.t.Fatalf("weir %s: %v: %s%s", args, err, out, s.log())
	}
}

func (s *quicSite) upgrade(binary string) {
	s.t.Helper()
	s.cli("upgrade", "--binary", binary, "--watch", "200ms")
	text, _ := os.ReadFile(filepath.Join(s.Dir, "weir.pid"))
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err == nil {
		s.Process, err = process.Adopt("weir", filepath.Join(s.Dir, "output"), pid)
	}
	s.track(err)
}

// hold starts a response that keeps the current process alive until release. check reads the rest of it.
func (s *quicSite) hold() (check func()) {
	s.t.Helper()
	c := harness.NewHTTP3Client(s.t, nil, s.Addr)
	resp, err := c.Start(s.t.Context(), "/held", "")
	if err != nil {
		s.t.Fatal(err, s.log())
	}
	return func() {
		s.t.Helper()
		if body, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(body, harness.LargePage) {
			s.t.Errorf("a response that spans upgrades: %d bytes, %v", len(body), err)
		}
		c.Disconnect()
	}
}

// load runs clients, two of which connect for every request, until stop. stop checks that the backend got each request
// exactly once, and returns the numbers of requests and of reconnects by the other clients.
func (s *quicSite) load() (stop func() (requests, reconnects int64)) {
	var stopped atomic.Bool
	var requests, reconnects atomic.Int64
	var clients sync.WaitGroup
	before := s.received.Load()
	for i := range 6 {
		c := harness.NewHTTP3Client(s.t, nil, s.Addr)
		clients.Go(func() {
			defer c.Disconnect()
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for n := 0; !stopped.Load(); <-tick.C {
				n++
				want := strings.Repeat(fmt.Sprintln(i, n), 1+n%7*n%1000)
				if got, err := c.Send(s.t.Context(), want); err != nil || got != want {
					s.t.Errorf("client %d, request %d: %d of %d bytes, %v", i, n, len(got), len(want), err)
					return
				}
				requests.Add(1)
				if i < 2 {
					c.Disconnect()
				}
			}
			if i >= 2 {
				reconnects.Add(int64(max(c.Dials-1, 0)))
			}
		})
	}
	s.t.Cleanup(func() { stopped.Store(true); clients.Wait() })
	return func() (int64, int64) {
		stopped.Store(true)
		clients.Wait()
		if got := s.received.Load() - before; got != requests.Load() {
			s.t.Errorf("the backend got %d requests, and the clients %d responses", got, requests.Load())
		}
		return requests.Load(), reconnects.Load()
	}
}

// awaitRequests waits until the backend has received further requests.
func (s *quicSite) awaitRequests() {
	s.t.Helper()
	want := s.received.Load() + 12
	if err := harness.WaitFor(s.t.Context(), func() error {
		if s.received.Load() < want {
			return errors.New("the backend gets no requests")
		}
		return nil
	}); err != nil {
		s.t.Fatal(err, s.log())
	}
}

// changeUnderHTTP3Load reloads and then upgrades weir under load. Every old process stays alive until the end.
func changeUnderHTTP3Load(t *testing.T, reloads, upgrades int) (stats string) {
	s := startQUICSite(t, testbuild.Weir(t))
	checks := []func(){s.hold()}
	stop := s.load()
	for i := range reloads {
		s.writeConf(i + 1)
		s.cli("-s", "reload")
		s.awaitRequests()
	}
	duringReloads, reconnects := stop()
	if reconnects > 0 {
		t.Errorf("reloads closed %d connections", reconnects)
	}
	stop = s.load()
	for range upgrades {
		s.upgrade(testbuild.Weir(t))
		checks = append(checks, s.hold())
		s.awaitRequests()
	}
	s.release()
	for _, check := range checks {
		check()
	}
	duringUpgrades, reconnects := stop()
	if log := s.log(); strings.Contains(log, "[alert]") || strings.Contains(log, "[error]") {
		t.Errorf("error log:\n%s", log)
	}
	return fmt.Sprintf("%d reloads under %d requests and %d upgrades under %d requests with %d reconnects; none lost",
		reloads, duringReloads, upgrades, duringUpgrades, reconnects)
}

func TestHTTP3SurvivesReloadsAndUpgrades(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	changeUnderHTTP3Load(t, 4, 3)
}

func TestMeasureHTTP3ReloadsAndUpgrades(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	measured.Record(t, "reloads and upgrades under HTTP/3 traffic", 1, changeUnderHTTP3Load(t, 100, 20))
}

// TestHTTP3AcrossVersions upgrades from the last release, back to it, and forward again, while each old process has a connection.
func TestHTTP3AcrossVersions(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	lastRelease := testbuild.LastReleaseWeir(t)
	s := startQUICSite(t, lastRelease)
	var checks []func()
	for _, binary := range []string{testbuild.Weir(t), lastRelease, testbuild.Weir(t)} {
		checks = append(checks, s.hold())
		s.upgrade(binary)
	}
	if _, err := harness.NewHTTP3Client(t, nil, s.Addr).Send(t.Context(), ""); err != nil {
		t.Fatal(err, s.log())
	}
	s.release()
	for _, check := range checks {
		check()
	}
}

func TestHTTP3Guide(t *testing.T) {
	t.Parallel()
	backend, _ := harness.StartGuideBackend(t, "app")
	dir := t.TempDir()
	harness.WriteGuideCert(t, dir)
	w := harness.StartGuideExample(t, "http3.md", "", "listen 443", "listen LISTEN", "/etc/weir/ssl/example.com", dir+"/guide", "192.168.33.11:8080", backend)
	resp, err := harness.NewHTTP3Client(t, nil, w.Addr).Start(t.Context(), "/", "")
	if err != nil || resp.StatusCode != http.StatusOK || resp.Header.Get("Alt-Svc") != `h3=":443"; ma=86400` {
		t.Errorf("got %v, %v", resp, err)
	}
}
