package main

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestRenewedKey checks a renewed key that only root can read, as certbot leaves it.
func TestRenewedKey(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	s := newInstance(t)
	private := filepath.Join(s.dir, "private")
	renew := func(name string) {
		t.Helper()
		pair, err := selfsigned.Generate(selfsigned.ECDSA, name)
		if err == nil {
			err = errors.Join(pair.Write(private, "weir"), os.Chmod(private, 0o700))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	served := func() string {
		c, err := tls.Dial("unix", filepath.Join(s.dir, "tls"), &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			return err.Error()
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].Subject.CommonName
	}
	renew("one")
	s.write("one", "user nobody;", "listen unix:DIR/tls ssl; ssl_certificate DIR/private/weir.crt; ssl_certificate_key DIR/private/weir.key;")
	s.start()
	if got := served(); got != "one" {
		t.Errorf("after the start: %s", got)
	}
	renew("two")
	s.signal("reload")
	if got := served(); got != "two" {
		t.Errorf("after the reload: %s", got)
	}
	renew("three")
	s.eventually("the renewed certificate without a reload", func() bool { return served() == "three" })
	s.signal("quit")
	s.waitForExit()
}

// TestUserSpools checks spooling of large request and response bodies to directories left by an earlier run as root.
func TestUserSpools(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	s := newInstance(t)
	peer, err := net.Listen("unix", filepath.Join(s.dir, "peer"))
	if err == nil {
		err = errors.Join(os.Chmod(filepath.Join(s.dir, "peer"), 0o666),
			os.Mkdir(filepath.Join(s.dir, "body"), 0o700), os.Mkdir(filepath.Join(s.dir, "proxy"), 0o700))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Close() })
	const size = 20 << 20
	written := make(chan struct{})
	go http.Serve(peer, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { //nolint:errcheck // it ends with the listener
		n, _ := io.Copy(io.Discard, r.Body)
		if n > 0 {
			io.WriteString(w, strconv.FormatInt(n, 10)) //nolint:errcheck // the client sees it
			return
		}
		w.Write(make([]byte, size)) //nolint:errcheck // the client sees it
		close(written)
	}))
	s.write("one", "user nobody;", "client_max_body_size 0; location /up { proxy_pass http://unix:DIR/peer; }")
	s.start()
	response, err := s.client.Post("http://weir/up", "text/plain", bytes.NewReader(make([]byte, size)))
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(response.Body)
	response.Body.Close()
	if string(got) != strconv.Itoa(size) || err != nil {
		t.Errorf("an upload: %s, %q, %v", response.Status, got, err)
	}
	response, err = s.client.Get("http://weir/up")
	if err != nil {
		t.Fatal(err)
	}
	<-written // though the client has read nothing yet
	if n, err := io.Copy(io.Discard, response.Body); n != size || err != nil {
		t.Errorf("response: %d bytes, %v", n, err)
	}
	response.Body.Close()
	s.signal("quit")
	s.waitForExit()
	if log := s.read(s.log); strings.Contains(log, "[error]") || strings.Contains(log, "[crit]") || strings.Contains(log, "[alert]") {
		t.Error(log)
	}
}

// TestPrivilegedProcessAndNodeExitTogether checks that when either process is killed, the other logs it and exits.
func TestPrivilegedProcessAndNodeExitTogether(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	for victim, want := range map[string]string{
		"keeper": `the privileged process ("weir: keeper") was killed or crashed`,
		"node":   "was killed or crashed, so its privileged process is exiting",
	} {
		s := newInstance(t)
		s.write("one", "user nobody;", "")
		s.start()
		privileged := s.child()
		pid := s.cmd.Process.Pid
		if victim == "keeper" {
			pid = privileged
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if err := <-s.done; err == nil {
			t.Errorf("%s: exit code 0", victim)
		}
		s.waitForLog(want)
		s.eventually("exit of the privileged process", func() bool { return !processRunning(privileged) })
	}
}

// TestStaleSocketInRootOwnedDir checks that a socket is replaced after both processes were killed, as by the OOM
// killer. A socket in use is left alone.
func TestStaleSocketInRootOwnedDir(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	s := newInstance(t)
	s.write("one", "user nobody;", "")
	left, err := net.ListenUnix("unix", &net.UnixAddr{Name: s.socket, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	left.SetUnlinkOnClose(false)
	stderr, code := s.weir()
	if want := "bind() to unix:" + s.socket + " failed (98: Address already in use)"; code != 1 || !strings.Contains(stderr, want) {
		t.Errorf("in use: exit code %d, %s", code, stderr)
	}
	left.Close()
	s.start()
	if got := s.get(); got != "one" {
		t.Errorf("left: %q", got)
	}
	s.signal("quit")
	s.waitForExit()
}

// child returns the PID of weir's only child process.
func (s *instance) child() int {
	s.t.Helper()
	pid := strconv.Itoa(s.cmd.Process.Pid)
	children := strings.Fields(s.read("/proc/" + pid + "/task/" + pid + "/children"))
	files, _ := filepath.Glob("/proc/" + pid + "/task/*/children")
	for _, file := range files {
		if file != "/proc/"+pid+"/task/"+pid+"/children" {
			children = append(children, strings.Fields(s.read(file))...)
		}
	}
	if len(children) != 1 {
		s.t.Fatalf("children of weir: %q", children)
	}
	child, err := strconv.Atoi(children[0])
	if err != nil {
		s.t.Fatal(err)
	}
	return child
}

// processRunning reports whether a process exists and is not a zombie.
func processRunning(pid int) bool {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	return err == nil && !bytes.Contains(text, []byte(") Z "))
}

// TestReloadReportsOutcome checks that the reload command reports whether the new configuration is active, and if not,
// why.
func TestReloadReportsOutcome(t *testing.T) {
	t.Parallel()
	for _, main := range []string{"", "data DIR/data;"} {
		s := newInstance(t)
		s.write("one", main, "")
		s.start()
		s.write("two", main, "")
		s.signal("reload")
		if got := s.get(); got != "two" {
			t.Errorf("right after the reload: %q", got)
		}
		s.write("three", main, "listen unix:DIR/no/socket;")
		stderr, code := s.weir("-s", "reload")
		if want := "weir: [emerg] bind() to unix:" + s.dir + "/no/socket failed (2: No such file or directory)\n"; code != 1 || stderr != want {
			t.Errorf("exit code %d, stderr %q, want %q", code, stderr, want)
		}
		if got := s.get(); got != "two" {
			t.Errorf("after a reload that failed: %q", got)
		}
		s.signal("quit")
		s.waitForExit()
		if left, _ := filepath.Glob(s.dir + "/*.sock"); len(left) > 0 {
			t.Errorf("left behind: %q", left)
		}
	}
}

// TestReloadOfStoppedProcess checks that the reload command does not wait for a stopped process, which reloads when it
// resumes.
func TestReloadOfStoppedProcess(t *testing.T) {
	testtier.Slow(t) // the command gives up after 10 s
	t.Parallel()
	s := newInstance(t)
	s.write("one", "", "")
	s.start()
	s.write("two", "", "")
	pid := s.cmd.Process.Pid
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	stderr, code := s.weir("-s", "reload")
	if want := fmt.Sprintf("weir: [emerg] weir does not respond: process %d is hung or stopped; the reload will run when it resumes (kill -CONT %[1]d); "+
		"see the error log for the result\n", pid); code != 1 || stderr != want {
		t.Errorf("exit code %d, stderr %q, want %q", code, stderr, want)
	}
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	s.eventually("the new configuration", func() bool { return s.get() == "two" })
	s.signal("quit")
	s.waitForExit()
}

// TestNegativeSerial checks upstream and client certificates with a negative serial number, as old devices have.
func TestNegativeSerial(t *testing.T) {
	t.Parallel()
	s := newInstance(t)
	for _, name := range []string{"negative-serial.crt", "negative-serial.key"} {
		text, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, filepath.Join(s.dir, name), string(text))
	}
	s.write("one", "", "listen unix:DIR/tls ssl; ssl_certificate DIR/negative-serial.crt; ssl_certificate_key DIR/negative-serial.key;")
	if stderr, code := s.weir("-t"); code != 0 || !strings.Contains(stderr, "test is successful") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

// TestMovedPIDFile checks that the control socket next to the pid file moves with it.
func TestMovedPIDFile(t *testing.T) {
	t.Parallel()
	for _, main := range []string{program.KeepRoot(), "user nobody;"} {
		if main != "" {
			program.RequireRoot(t)
		}
		s := newInstance(t)
		s.write("one", main, "")
		s.start()
		writeFile(t, s.conf, strings.Replace(s.read(s.conf), "/weir.pid", "/other.pid", 1))
		if err := s.cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		s.eventually("the other control socket", func() bool { _, err := os.Lstat(s.dir + "/other.control.sock"); return err == nil })
		s.signal("reload")
		s.waitForLog(`control socket command from user`)
		s.signal("quit")
		s.waitForExit()
		if left, _ := filepath.Glob(s.dir + "/*.[ps]*"); len(left) > 0 {
			t.Errorf("left behind: %q", left)
		}
	}
}

// TestNotify checks that systemd is notified of readiness, also by an unprivileged user.
func TestNotify(t *testing.T) {
	t.Parallel()
	s := newInstance(t)
	path := filepath.Join(s.dir, "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err == nil {
		err = errors.Join(os.Chmod(path, 0o666), socket.SetReadDeadline(time.Now().Add(timeout)))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	main := ""
	if os.Geteuid() == 0 {
		main = "user nobody;"
	}
	s.write("one", main, "")
	s.startWithWrapper("env", notifySocketEnvVar+"="+path)
	text := make([]byte, 100)
	if n, err := socket.Read(text); string(text[:n]) != "READY=1" || err != nil {
		t.Errorf("%q, %v", text[:n], err)
	}
	s.signal("quit")
	s.waitForExit()
}

// TestGossipPortInUse checks that a failed start exits immediately, even if the privileged process was set up to hold
// virtual IPs.
func TestGossipPortInUse(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	s := newInstance(t)
	taken, err := net.ListenPacket("udp", loopback.ReserveSubnet(t)+"1:7946")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	if code := run([]string{"weir", "keygen", s.dir + "/secret"}, io.Discard, io.Discard); code != 0 {
		t.Fatal("no secret")
	}
	s.write("one", "user nobody; cluster { name shop; node lb1; listen "+taken.LocalAddr().String()+
		"; data DIR/data; secret DIR/secret; address 192.0.2.1/32 dev lo; }", "")
	stderr, code := s.weir()
	if log := stderr + s.read(s.log); code != 1 || !strings.Contains(log, "address already in use") || strings.Contains(log, "timed out waiting") {
		t.Errorf("exit code %d: %s", code, log)
	}
}
