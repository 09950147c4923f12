package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// maxPeakMemory is the RSS that no case may reach. An idle weir uses about 30 MB.
const maxPeakMemory = 256 << 20

// TestNoRequestCrashes runs the real binary on generated configurations that pass -t and sends it generated requests and
// sessions. The process must not end, panic or exceed maxPeakMemory, and must be able to finish every request.
//
// A seed always gives the same case. CRASH_SEED and CRASH_COUNT choose the cases, as `make fuzz-config` does; WEIR names another binary.
func TestNoRequestCrashes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newCrashHarness(t)
	forEachCrashSeed(t, "15", func(t *testing.T, seed uint64) { c.run(t, rand.New(rand.NewPCG(seed, 2))) })
}

// forEachCrashSeed runs a subtest for each seed that CRASH_SEED and CRASH_COUNT choose.
func forEachCrashSeed(t *testing.T, defaultCount string, run func(t *testing.T, seed uint64)) {
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("CRASH_SEED"), "1"), 10, 64)
	count, err2 := strconv.ParseUint(cmp.Or(os.Getenv("CRASH_COUNT"), defaultCount), 10, 64)
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { run(t, seed) })
	}
}

// crashHarness is weir with its backend and files.
type crashHarness struct {
	*proxy
	files, refusing, session string
}

func newCrashHarness(t *testing.T) *crashHarness {
	t.Helper()
	dir := t.TempDir()
	binary := os.Getenv("WEIR")
	if binary == "" {
		binary = testbuild.Weir(t)
	}
	err := writeFiles(dir)
	for name, text := range crashPages() {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, "www", name), []byte(text), 0o644))
	}
	backend, err2 := newOrigin("127.0.0.1:0")
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { backend.ln.Close() })
	return &crashHarness{files: dir, refusing: loopback.RefusingAddr(t).String(), session: loopback.FreeAddr(t).String(), proxy: &proxy{
		name: "weir", program: binary, dir: t.TempDir(), origin: backend, httpAddr: loopback.FreeAddr(t).String(), tlsAddr: loopback.FreeAddr(t).String(),
		args: weirArgs,
	}}
}

// pruneRejected removes the directives that -t rejects and returns the remaining configuration.
func (c *crashHarness) pruneRejected(t *testing.T, conf *block) string {
	t.Helper()
	removed := map[*block]bool{}
	file := filepath.Join(c.dir, "proxy.conf")
	for {
		text, owners := render(conf, removed)
		text = strings.ReplaceAll(c.expandConf(text, c.files, c.refusing), "SESSION ", c.session+" ")
		text = strings.ReplaceAll(text, "SESSION;", c.session+";")
		if err := errors.Join(os.MkdirAll(filepath.Join(c.dir, "temp"), 0o700), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command(c.program, append(c.args(c.dir, file), "-t")...).CombinedOutput()
		if err == nil {
			return text
		}
		before := len(removed)
		for _, m := range regexp.MustCompile(`(?m)\[emerg\] .* in \S*/proxy\.conf:(\d+)`).FindAllSubmatch(out, -1) {
			line, _ := strconv.Atoi(string(m[1]))
			// Some errors, such as those of conflicting directives, are reported at the enclosing block.
			candidates := append([]*block{owners[line-1]}, owners[line-1].children...)
			if i := slices.IndexFunc(candidates, func(b *block) bool { return !b.fixed && !removed[b] }); i >= 0 {
				removed[candidates[i]] = true
			}
		}
		if len(removed) == before {
			t.Fatalf("-t refuses the fixed part of the configuration:\n%s\n%s", out, text)
		}
	}
}

func (c *crashHarness) run(t *testing.T, r *rand.Rand) {
	m := newCrashGenerator(r)
	text := c.pruneRejected(t, &block{isBlock: true, children: append(fixed("events { }"), m.httpBlock(), m.streamBlock())})
	if err := c.start(t.Context(), text); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	defer c.stop()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	peak := make(chan int, 1)
	go func() { peak <- watchMemory(ctx, c.running.PID(), c.running.Signal) }()

	for range 12 {
		q := newCrashRequest(r)
		c.origin.expect(q.response)
		a := send(c.proxy, q, c.origin.received) // any response is acceptable
		t.Logf("%s %s %.60s: %s %s", q.protocol, q.method, q.target, a.status, a.end)
	}
	c.openSessions()
	select {
	case <-c.running.Done():
		t.Error("the process has ended")
	default:
	}
	c.running.Signal(syscall.SIGQUIT) // waits for in-flight requests
	select {
	case <-c.running.Done():
	case <-time.After(time.Minute):
		t.Error("a request does not finish")
	}
	cancel()
	if size := <-peak; size > maxPeakMemory {
		t.Errorf("the process has used %d MB", size>>20)
	}
	c.checkLogForPanic(t)
	if t.Failed() || os.Getenv("CRASH_COUNT") == "1" {
		t.Logf("configuration:\n%s", text)
	}
}

var panicOutput = regexp.MustCompile(`goroutine \d+ |fatal error:|panic in background task`)

func (c *crashHarness) checkLogForPanic(t *testing.T) {
	t.Helper()
	log, _ := os.ReadFile(filepath.Join(c.dir, "output.log"))
	if i := panicOutput.FindIndex(log); i != nil {
		t.Errorf("panic:\n%s", log[max(0, i[0]-200):min(len(log), i[0]+3000)])
	}
}

// watchMemory returns a process's peak RSS when ctx is done. It kills the process if it exceeds maxPeakMemory.
func watchMemory(ctx context.Context, pid int, signal func(syscall.Signal)) (peak int) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for peak <= maxPeakMemory {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // fails once the process has exited
		if _, rest, ok := strings.Cut(string(status), "VmHWM:"); ok {
			kb, _ := strconv.Atoi(strings.Fields(rest)[0])
			peak = max(peak, kb<<10)
		}
		select {
		case <-ctx.Done():
			return peak
		case <-tick.C:
		}
	}
	signal(syscall.SIGKILL)
	return peak
}

// openSessions sends a datagram, plain text, an MQTT CONNECT packet and TLS hellos to the stream port.
func (c *crashHarness) openSessions() {
	if conn, err := net.Dial("udp", c.session); err == nil {
		io.WriteString(conn, "datagram")
		conn.Close()
	}
	hello := func(name string) func(net.Conn) {
		return func(conn net.Conn) {
			tls.Client(conn, &tls.Config{InsecureSkipVerify: true, ServerName: name}).Handshake()
		}
	}
	send := func(text string) func(net.Conn) {
		return func(conn net.Conn) {
			io.WriteString(conn, text)
			conn.Read(make([]byte, 1))
		}
	}
	for _, talk := range []func(net.Conn){
		send("GET / HTTP/1.0\r\n\r\n"), send("\x10\x0e\x00\x04MQTT\x04\x02\x00\x3c\x00\x02id"), hello("a.example"), hello(strings.Repeat("a", 40)),
	} {
		if conn, err := net.Dial("tcp", c.session); err == nil {
			conn.SetDeadline(time.Now().Add(300 * time.Millisecond)) // some servers wait for more
			talk(conn)
			conn.Close()
		}
	}
}
