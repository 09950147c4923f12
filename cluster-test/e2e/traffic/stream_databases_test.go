package traffic

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// asUser makes a command run as a non-root user even if the tests run as root, as some servers require. That user owns
// dir.
func asUser(t *testing.T, dir string, command ...string) []string {
	t.Helper()
	if os.Geteuid() != 0 {
		return command
	}
	const nobody = 65534
	if err := os.Chown(dir, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	user := fmt.Sprint(nobody)
	return append([]string{program.Require(t, "setpriv"), "--reuid", user, "--regid", user, "--clear-groups", "--pdeathsig", "KILL"}, command...)
}

// runAsUser runs the command of asUser to its end. The kernel kills that command when the thread that started it exits,
// and other tests dispose of threads, so this goroutine keeps its own.
func runAsUser(t *testing.T, dir string, command ...string) ([]byte, error) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	command = asUser(t, dir, command...)
	return exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
}

// sharedTempDir returns a temporary directory that, unlike t.TempDir, other users can access.
func sharedTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir-stream-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // the other user may still be writing files
	return dir
}

// startServer starts a server and waits until it accepts connections.
func startServer(t *testing.T, addr netip.AddrPort, command ...string) *process.Process {
	t.Helper()
	name := filepath.Base(command[len(command)-1])
	p, err := process.Start(process.Options{Name: name, Program: command[0], Args: command[1:], LogFile: filepath.Join(t.TempDir(), "log")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGQUIT, harness.Timeout) })
	err = p.AwaitReady(t.Context(), harness.Timeout, func() error {
		c, err := net.Dial("tcp", addr.String())
		if err == nil {
			err = c.Close()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// tcpUpstreamTest is a TCP upstream of two servers, and a client program that opens a new connection for each
// operation.
type tcpUpstreamTest struct {
	*lbtest.Balancer
	t             *testing.T
	servers       [2]netip.AddrPort
	clientCommand func(ctx context.Context, host, port string) *exec.Cmd
}

func (g *tcpUpstreamTest) conf(more string) string {
	return fmt.Sprintf(`events {} stream { upstream db { server %s; server %s%s; } server { listen 127.0.0.1:5000; proxy_pass db; } }`,
		g.servers[0], g.servers[1], more)
}

// run starts the client program; wait waits for it to exit.
func (g *tcpUpstreamTest) run() (wait func() error) {
	g.t.Helper()
	host, port, err := net.SplitHostPort(g.Addr("127.0.0.1:5000"))
	if err != nil {
		g.t.Fatal(err)
	}
	cmd := g.clientCommand(g.t.Context(), host, port)
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := cmd.Start(); err != nil {
		g.t.Fatal(err)
	}
	return func() error {
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("%w: %s", err, &out)
		}
		return nil
	}
}

// checkDrainAndKill drains one server and kills the other under load. Only operations in flight on the killed server
// may fail.
func (g *tcpUpstreamTest) checkDrainAndKill(kill func()) {
	g.t.Helper()
	wait := g.run()
	if _, err := g.Reload(g.conf(" drain")); err != nil {
		g.t.Fatal(err)
	}
	if err := wait(); err != nil {
		g.t.Errorf("while a server was drained: %v", err)
	}
	if _, err := g.Reload(g.conf("")); err != nil {
		g.t.Fatal(err)
	}
	wait = g.run()
	kill()
	_ = wait() // it may have had operations in flight there
	if err := g.run()(); err != nil {
		g.t.Errorf("after a server was killed: %v", err)
	}
}

// psqlSession is psql with one long-lived connection.
type psqlSession struct {
	t   *testing.T
	in  *os.File
	out *bufio.Scanner
}

// server returns the port of the server that responds.
func (s *psqlSession) server() string {
	s.t.Helper()
	if _, err := fmt.Fprintln(s.in, "SELECT inet_server_port();"); err != nil {
		s.t.Fatal(err)
	}
	if !s.out.Scan() {
		s.t.Fatalf("psql has ended: %v", s.out.Err())
	}
	return s.out.Text()
}

func openPsqlSession(t *testing.T, host, port string) *psqlSession {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program.Require(t, "psql"), "-XqAt", "-h", host, "-p", port, "-U", "test", "postgres")
	in, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	read, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdin = in
	cmd.Stdout = out
	cmd.Stderr = out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	in.Close()
	out.Close()
	t.Cleanup(func() {
		write.Close()
		_ = cmd.Wait() // its server may have been killed
		read.Close()
	})
	return &psqlSession{t: t, in: write, out: bufio.NewScanner(read)}
}

func TestStreamPostgres(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // Debian's location; the pattern is valid
	if len(found) == 0 {
		found = []string{program.Require(t, "postgres")}
	}
	postgres := found[len(found)-1]
	pgbench := program.Require(t, "pgbench")
	isReady := program.Require(t, "pg_isready")
	dir := sharedTempDir(t)
	script := filepath.Join(t.TempDir(), "select.sql")
	if err := os.WriteFile(script, []byte("SELECT 1;"), 0o644); err != nil {
		t.Fatal(err)
	}
	first := filepath.Join(dir, "0")
	if out, err := runAsUser(t, dir, filepath.Join(filepath.Dir(postgres), "initdb"),
		"-N", "-A", "trust", "-U", "test", "--no-locale", "-D", first); err != nil {
		t.Fatalf("initdb: %v: %s", err, out)
	}
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", first, filepath.Join(dir, "1")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	g := &tcpUpstreamTest{t: t, clientCommand: func(ctx context.Context, host, port string) *exec.Cmd {
		return exec.CommandContext(ctx, pgbench, "-nC", "-h", host, "-p", port, "-U", "test", "-c", "4", "-t", "10", "-f", script, "postgres")
	}}
	var running [2]*process.Process
	for i := range g.servers {
		g.servers[i] = loopback.FreeAddr(t)
		running[i] = startServer(t, g.servers[i], asUser(t, dir, postgres, "-D", filepath.Join(dir, fmt.Sprint(i)), "-c", "listen_addresses=127.0.0.1",
			"-c", fmt.Sprintf("port=%d", g.servers[i].Port()), "-c", "unix_socket_directories=", "-c", "fsync=off")...)
		err := running[i].AwaitReady(t.Context(), harness.Timeout, func() error { // it listens before it accepts sessions
			return exec.CommandContext(t.Context(), isReady, "-h", "127.0.0.1", "-p", fmt.Sprint(g.servers[i].Port()), "-U", "test", "-d", "postgres").Run()
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	g.Balancer = lbtest.Start(t, g.conf(""))

	host, port, _ := net.SplitHostPort(g.Addr("127.0.0.1:5000")) // always a valid address
	one := openPsqlSession(t, host, port)
	other := openPsqlSession(t, host, port)
	before := one.server()
	if before == other.server() {
		t.Error("both sessions were routed to one server")
	}
	g.checkDrainAndKill(func() { running[0].Stop(syscall.SIGQUIT, harness.Timeout) })
	if before == fmt.Sprint(g.servers[0].Port()) {
		one = other
	}
	if got := one.server(); got != fmt.Sprint(g.servers[1].Port()) {
		t.Errorf("after drain and reloads the session is connected to %s", got)
	}
}

func TestStreamRedis(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	redis := program.Require(t, "redis-server")
	benchmark := program.Require(t, "redis-benchmark")
	g := &tcpUpstreamTest{t: t, clientCommand: func(ctx context.Context, host, port string) *exec.Cmd {
		return exec.CommandContext(ctx, benchmark, "-h", host, "-p", port, "-k", "0", "-c", "10", "-n", "300", "-t", "set", "-q")
	}}
	var running [2]*process.Process
	for i := range g.servers {
		g.servers[i] = loopback.FreeAddr(t)
		running[i] = startServer(t, g.servers[i], redis, "--bind", "127.0.0.1", "--port", fmt.Sprint(g.servers[i].Port()), "--save", "", "--dir", t.TempDir())
	}
	g.Balancer = lbtest.Start(t, g.conf(""))
	g.checkDrainAndKill(func() { running[0].Stop(syscall.SIGKILL, harness.Timeout) })
}
