package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// upgradeInstance is an instance that is upgraded under traffic.
type upgradeInstance struct {
	*instance
	address string
}

// upgradeConfigs returns main-context directives for the setups that differ in what is handed over.
func upgradeConfigs() map[string]string {
	const cluster = "cluster { name shop; node lb1; listen CLUSTER; join CLUSTER; expect 1; data DIR/data; secret DIR/secret; }"
	return map[string]string{
		"plain":            "",
		"data":             "data DIR/data;",
		"user":             "user nobody;\ndata DIR/data;",
		"cluster":          cluster,
		"daemon":           "daemon on; user nobody;",
		"cluster and user": "user nobody; " + cluster,
	}
}

// skipUnlessAvailable skips a setup that needs root, or that has a data directory and is therefore slow: each process
// that takes it over waits for a Raft election.
func skipUnlessAvailable(t *testing.T, main string) {
	t.Helper()
	if strings.Contains(main, "user") {
		program.RequireRoot(t)
	}
	if strings.Contains(main, "DIR/data") {
		testtier.Slow(t)
	}
}

// upgrade runs "weir upgrade". It retries while the process has not yet read that the previous upgrade is complete.
func (s *instance) upgrade(args ...string) (stderr string, code int) {
	s.t.Helper()
	s.eventually("end of the previous upgrade", func() bool {
		stderr, code = s.weir(append([]string{"upgrade"}, args...)...)
		return !strings.Contains(stderr, "still on standby")
	})
	return stderr, code
}

// signalUpgrade starts an upgrade with SIGUSR2. Like upgrade, it retries while the process has not yet read that the
// previous upgrade is complete.
func (s *instance) signalUpgrade(pid int) {
	s.t.Helper()
	count := func(line string) int { return strings.Count(s.read(s.log), line) }
	const started, rejected = "upgrade: starting new binary", "still on standby"
	starts := count(started)
	s.eventually("end of the previous upgrade", func() bool {
		rejections := count(rejected)
		s.kill(pid, syscall.SIGUSR2)
		s.eventually("reaction to SIGUSR2", func() bool { return count(started) > starts || count(rejected) > rejections })
		return count(started) > starts
	})
}

// newUpgradeInstance starts an instance with extra directives in the main context.
func newUpgradeInstance(t *testing.T, main string) *upgradeInstance {
	t.Helper()
	s := &upgradeInstance{instance: newInstance(t), address: loopback.FreeAddr(t).String()}
	if strings.Contains(main, "cluster") {
		main = strings.ReplaceAll(main, "CLUSTER", loopback.FreePortRange(t, 2).String())
		if code := run([]string{"weir", "keygen", s.dir + "/secret"}, io.Discard, io.Discard); code != 0 {
			t.Fatal("no secret")
		}
	}
	s.write("one", main, "listen "+s.address+"; http2 on; keepalive_requests 10000000; location /echo { proxy_pass http://"+echoServer(t)+
		"; proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; }")
	if !strings.Contains(main, "daemon") {
		s.start()
	} else if stderr, code := s.weir(); code != 0 {
		t.Fatal(stderr)
	}
	t.Cleanup(s.stopAll)
	s.awaitPorts()
	return s
}

// awaitPorts waits for the Unix socket and the TCP port. A cluster node opens them one after the other, once it has synced.
func (s *upgradeInstance) awaitPorts() {
	s.t.Helper()
	s.eventually("response", func() bool { return s.get() == "one" })
	s.eventually("the TCP port", func() bool {
		conn, err := net.Dial("tcp", s.address)
		return err == nil && conn.Close() == nil
	})
}

// servingPID returns the PID in the pid file.
func (s *upgradeInstance) servingPID() int {
	s.t.Helper()
	pid, err := strconv.Atoi(strings.TrimSpace(s.read(s.pid)))
	if err != nil {
		s.t.Fatalf("pid file: %v", err)
	}
	return pid
}

// exited reports whether a process has exited, even if its parent has not reaped it yet.
func (s *instance) exited(pid int) bool {
	status := s.read(fmt.Sprintf("/proc/%d/status", pid))
	return status == "" || (strings.Contains(status, "zombie") && strings.Contains(status, "Threads:\t1\n"))
}

// stopAll stops the newest process. Old processes exit when their clients are gone.
func (s *upgradeInstance) stopAll() {
	if pid, err := strconv.Atoi(strings.TrimSpace(s.read(s.pid))); err == nil {
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may have exited
		s.eventually("end of the last process", func() bool { return s.read(s.pid) == "" })
	}
}

// TestUpgrade checks that successive upgrades under traffic fail no request.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	count := 3
	if n, err := strconv.Atoi(os.Getenv("WEIR_UPGRADES")); err == nil {
		count = n
	}
	for name, main := range upgradeConfigs() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name == "cluster and user" { // covers the most, so it runs in every tier
				program.RequireRoot(t)
			} else {
				skipUnlessAvailable(t, main)
			}
			s := newUpgradeInstance(t, main)
			clients := startTraffic(t, s.address, 2)
			for range count {
				before := s.servingPID()
				stderr, code := s.upgrade("--watch", "200ms")
				if after := s.servingPID(); code != 0 || after == before {
					t.Errorf("exit code %d, process %d after %d: %s", code, after, before, stderr)
				}
			}
			clients.stopAndCheck(s.instance)
			s.eventually("exit of the old processes", func() bool { return s.read(s.pid+".oldbin") == "" })
			if got := s.get(); got != "one" {
				t.Errorf("response over the unix socket: %q", got)
			}
		})
	}
}

// TestFailedUpgrade checks that however the new process fails, the old one keeps serving with all its state and no
// request fails.
func TestFailedUpgrade(t *testing.T) {
	t.Parallel()
	for name, main := range upgradeConfigs() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			skipUnlessAvailable(t, main)
			s := newUpgradeInstance(t, main)
			old := s.servingPID()
			good := s.read(s.conf)
			clients := startTraffic(t, s.address, 2)
			fails := func(what, want string, args ...string) {
				t.Helper()
				stderr, code := s.weir(append([]string{"upgrade"}, args...)...)
				if code != 1 || !strings.Contains(stderr, want) || s.servingPID() != old {
					t.Errorf("%s: exit code %d, process %d after %d: %s", what, code, s.servingPID(), old, stderr)
				}
				if _, err := os.Stat(s.pid + ".oldbin"); err == nil {
					t.Errorf("%s: two pid files", what)
				}
				if got := s.get(); got != "one" {
					t.Errorf("%s: response over the unix socket: %q", what, got)
				}
			}
			fails("missing binary", "No such file", "--binary", s.dir+"/none")
			fails("other binary", "is not a weir binary", "--binary", "/bin/sh")
			fails("too slow", "not ready within 1ms", "--within", "1ms")
			writeFile(t, s.conf, good+"foo bar;\n")
			fails("a wrong configuration", `unknown directive "foo"`)
			writeFile(t, s.conf, strings.Replace(good, "server {", "server { listen unix:"+s.dir+"/no/socket; ", 1))
			fails("a configuration that fails late", "/no/socket")
			writeFile(t, s.conf, good)
			end := func(sig syscall.Signal, want string) {
				t.Helper()
				go func() {
					s.eventually("new process", func() bool { return s.read(s.pid) != fmt.Sprintln(old) && s.read(s.pid) != "" })
					_ = syscall.Kill(s.servingPID(), sig)
				}()
				fails(sig.String(), want, "--watch", "50s")
			}
			end(syscall.SIGQUIT, "received a quit signal") // it finishes serving its clients
			clients.stopAndCheck(s.instance)
			clients = startTraffic(t, s.address, 0) // new connections to a killed process would necessarily fail
			end(syscall.SIGKILL, "exited unexpectedly")
			end(syscall.SIGTERM, "exited unexpectedly")
			clients.stopAndCheck(s.instance)
			if stderr, code := s.weir("upgrade", "--watch", "1ms"); code != 0 || s.servingPID() == old {
				t.Errorf("final upgrade: exit code %d: %s", code, stderr)
			}
		})
	}
}

// TestUpgradeBySignals checks that nginx's upgrade signals have the same effects as in nginx.
func TestUpgradeBySignals(t *testing.T) {
	t.Parallel()
	s := newUpgradeInstance(t, "daemon on;") // only a daemon handles SIGWINCH
	clients := startTraffic(t, s.address, 2)
	signal := func(pid int, sig syscall.Signal) {
		t.Helper()
		if err := syscall.Kill(pid, sig); err != nil {
			t.Errorf("%v: %v", sig, err)
		}
	}
	begin := func() (old int) {
		t.Helper()
		old = s.servingPID()
		s.signalUpgrade(old)
		s.eventually("new process", func() bool { return s.read(s.pid) != fmt.Sprintln(old) })
		if got := s.read(s.pid + ".oldbin"); got != fmt.Sprintln(old) {
			t.Errorf("the old pid file has %q, not %d", got, old)
		}
		return old
	}
	ended := func() {
		t.Helper()
		s.eventually("end of the old process", func() bool { return s.read(s.pid+".oldbin") == "" })
	}
	signal(begin(), syscall.SIGQUIT)
	s.waitForLog("upgrade complete")
	clients.stopAndCheck(s.instance) // one client has stayed with the old process
	ended()

	old := begin()
	signal(old, syscall.SIGWINCH)
	s.waitForLog(fmt.Sprintf("%d#%d: all client connections have closed; waiting for SIGQUIT to exit", old, old))
	if err := os.Rename(s.log, s.log+".1"); err != nil {
		t.Fatal(err)
	}
	s.signal("reopen") // the new process forwards it to the old one
	s.eventually("reopen in the old process", func() bool {
		return strings.Contains(s.read(s.log+".1"), fmt.Sprintf("%d#%d: reopening logs", old, old))
	})
	signal(old, syscall.SIGQUIT)
	ended()
	s.waitForLog(fmt.Sprintf("%d#%d: exit", old, old))
	if got := s.get(); got != "one" {
		t.Errorf("response over the unix socket: %q", got)
	}
}

// TestUpgradeRollback checks that the old process takes over immediately when the new one is stopped or killed at the
// last moment, even if a client is still connected to the new one.
func TestUpgradeRollback(t *testing.T) {
	t.Parallel()
	s := newUpgradeInstance(t, "daemon on;") // only a daemon handles SIGWINCH
	old := s.servingPID()
	signal := func(pid int, sig syscall.Signal) {
		t.Helper()
		if err := syscall.Kill(pid, sig); err != nil {
			t.Errorf("%v: %v", sig, err)
		}
	}
	begin := func() (newPID int) {
		t.Helper()
		signal(old, syscall.SIGUSR2)
		s.eventually("new process", func() bool { return s.read(s.pid) != fmt.Sprintln(old) })
		newPID = s.servingPID()
		s.waitForLog(fmt.Sprintf("process %d (weir/%s) is accepting clients", newPID, version))
		return newPID
	}
	back := func() {
		t.Helper()
		s.eventually("response of the old process", func() bool { return s.read(s.pid) == fmt.Sprintln(old) && s.get() == "one" })
	}

	newPID := begin()
	clients := startTraffic(t, s.address, 2)
	s.eventually("traffic", func() bool { return clients.served.Load() > 100 })
	signal(newPID, syscall.SIGQUIT)
	back()
	signal(newPID, 0) // it is still running
	clients.stopAndCheck(s.instance)

	newPID = begin()
	signal(old, syscall.SIGSTOP) // so that it sees both events at once
	signal(newPID, syscall.SIGKILL)
	s.eventually("exit of the new process", func() bool { return s.exited(newPID) })
	signal(old, syscall.SIGWINCH)
	signal(old, syscall.SIGCONT)
	back()
}

// TestStopDuringUpgrade checks that stopping the old process while the new one starts also stops the new one and leaves
// nothing behind.
func TestStopDuringUpgrade(t *testing.T) {
	t.Parallel()
	for _, main := range []string{program.KeepRoot(), "user nobody;"} {
		t.Run(main, func(t *testing.T) {
			t.Parallel()
			if main != "" {
				program.RequireRoot(t)
			}
			s := newUpgradeInstance(t, main)
			pipe := s.dir + "/pipe" // without a writer, the new process blocks
			if err := syscall.Mkfifo(pipe, 0o644); err != nil {
				t.Fatal(err)
			}
			writeFile(t, s.conf, strings.Replace(s.read(s.conf), "server {",
				"server { ssl_certificate "+pipe+"; ssl_certificate_key "+pipe+"; listen "+loopback.FreeAddr(t).String()+" ssl; ", 1))
			result := make(chan string)
			go func() {
				stderr, _ := s.weir("upgrade")
				result <- stderr
			}()
			s.eventually("new process", func() bool { return s.read(s.pid+".oldbin") != "" })
			old, err := strconv.Atoi(strings.TrimSpace(s.read(s.pid + ".oldbin")))
			if err != nil {
				t.Fatal(err)
			}
			if err := syscall.Kill(old, syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			if stderr := <-result; !strings.Contains(stderr, "shutting down") {
				t.Errorf("weir upgrade printed %q, want that weir is shutting down", stderr)
			}
			s.eventually("end", func() bool { return s.exited(old) })
			left, err := filepath.Glob(s.dir + "/*")
			if err != nil || slices.ContainsFunc(left, func(name string) bool { return strings.Contains(name, ".pid") || strings.Contains(name, "sock") }) {
				t.Errorf("files left behind: %q, %v", left, err)
			}
		})
	}
}

// TestStopAfterUpgrade checks that stopping weir with -s also stops the old process, whether it is standing by or still
// has a client.
func TestStopAfterUpgrade(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"stop", "quit", "stop, after it has stood by", "quit, with user"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			command, _, later := strings.Cut(name, ", after")
			command, _, user := strings.Cut(command, ", with")
			main := ""
			if user {
				program.RequireRoot(t)
				main = "user nobody;"
			}
			s := newUpgradeInstance(t, main)
			old := s.servingPID()
			if later {
				c, err := net.Dial("tcp", s.address)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
				if _, err := c.Read(make([]byte, 1)); err != nil {
					t.Fatal(err)
				}
				if stderr, code := s.weir("upgrade", "--watch", "1ms"); code != 0 {
					t.Fatal(stderr)
				}
			} else if err := syscall.Kill(old, syscall.SIGUSR2); err != nil {
				t.Fatal(err)
			}
			s.waitForLog("is accepting clients")
			newPID := s.servingPID()
			s.signal(command)
			for _, pid := range []int{newPID, old} {
				s.waitForLog(fmt.Sprintf("%d#%d: exit\n", pid, pid))
			}
			if strings.Contains(s.read(s.log), "[alert]") {
				t.Errorf("log:\n%s", s.read(s.log))
			}
			for _, left := range []string{s.pid, s.pid + ".oldbin", s.socket} {
				if _, err := os.Stat(left); err == nil {
					t.Errorf("%s is left", left)
				}
			}
		})
	}
}

// TestUpgradeKeepsAdminState checks that runtime changes survive an upgrade, even without a data directory.
func TestUpgradeKeepsAdminState(t *testing.T) {
	t.Parallel()
	s := &upgradeInstance{instance: newInstance(t)}
	s.write("one", "", "location /ready { ready; } location /app { proxy_pass http://app; }")
	writeFile(t, s.conf, strings.Replace(s.read(s.conf), "http {", "http { upstream app { zone app 64k; server 127.0.0.1:1; }", 1))
	s.start()
	t.Cleanup(s.stopAll)
	command := func(args ...string) {
		t.Helper()
		if stderr, code := s.weir(args...); code != 0 {
			t.Errorf("%q: %s", args, stderr)
		}
	}
	command("upstream", "add", "app", "127.0.0.1:2")
	command("node", "drain", "--timeout", "0")
	for range 2 {
		if stderr, code := s.upgrade("--watch", "1ms"); code != 0 {
			t.Fatal(stderr)
		}
		command("upstream", "drain", "app", "127.0.0.1:2")
		response, err := s.client.Get("http://weir/ready")
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != 503 {
			t.Errorf("a drained node is %s after an upgrade", response.Status)
		}
	}
	command("node", "up")
}
