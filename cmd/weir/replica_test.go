package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// statefulInstance has every kind of runtime state: learned sessions, keyval zones, admin state and health.
type statefulInstance struct {
	*upgradeInstance
	backends  [2]string
	unhealthy atomic.Bool // the first backend fails its health check
	names     atomic.Int64
}

func newStatefulInstance(t *testing.T, main string) *statefulInstance {
	t.Helper()
	if strings.Contains(main, "user") {
		program.RequireRoot(t)
	}
	s := &statefulInstance{upgradeInstance: &upgradeInstance{instance: newInstance(t), address: loopback.FreeAddr(t).String()}}
	for i := range s.backends {
		backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if id := r.URL.Query().Get("login"); id != "" {
				http.SetCookie(w, &http.Cookie{Name: "sid", Value: id})
			}
			if i == 0 && r.URL.Path == "/health" && s.unhealthy.Load() {
				w.WriteHeader(http.StatusInternalServerError)
			}
			if r.URL.Path == "/cached" {
				fmt.Fprint(w, s.uniqueName())
			}
			fmt.Fprint(w, i)
		}))
		t.Cleanup(backend.Close)
		s.backends[i] = backend.Listener.Addr().String()
	}
	if strings.Contains(main, "cluster") {
		main = strings.ReplaceAll(main, "CLUSTER", loopback.FreePortRange(t, 2).String())
		if code := run([]string{"weir", "keygen", s.dir + "/secret"}, io.Discard, io.Discard); code != 0 {
			t.Fatal("no secret")
		}
	}
	s.write("one", main, `listen `+s.address+`; http2 on; keepalive_requests 10000000; add_header X-Pid $pid always;
		location /app { proxy_pass http://app; health_check uri=/health interval=50ms; }
		location /value { return 200 "$memory,$file,$synced"; }
		location /limited { limit_req zone=rate; proxy_pass http://app; }
		location /cached { proxy_pass http://app; proxy_cache pages; proxy_cache_key $arg_key; proxy_cache_valid 1h; proxy_cache_purge $arg_purge; }
		location /api { api write=on; }`)
	state := s.dir + "/body/keyval.json" // a directory that belongs to the user
	writeFile(t, s.conf, strings.Replace(s.read(s.conf), "http {", fmt.Sprintf(`http {
		upstream app { zone app 64k; server %s; server %s; sticky learn create=$upstream_cookie_sid lookup=$arg_sid zone=sessions:1m sync; }
		proxy_cache_path %s/cache keys_zone=pages:1m;
		limit_req_zone $arg_key zone=rate:1m rate=1r/m;
		keyval_zone zone=memory:1m; keyval_zone zone=file:1m state=%s; keyval_zone zone=synced:1m sync;
		keyval $arg_key $memory zone=memory; keyval $arg_key $file zone=file; keyval $arg_key $synced zone=synced;`,
		s.backends[0], s.backends[1], s.dir, state), 1))
	s.start()
	t.Cleanup(s.stopAll)
	s.awaitPorts()
	return s
}

func (s *statefulInstance) uniqueName() string { return fmt.Sprint("n", s.names.Add(1)) }

// pinnedClient sends requests over a single connection, and so to a single process.
type pinnedClient struct {
	s      *statefulInstance
	client *http.Client
	pid    int
}

// connect opens a connection to the process that is currently accepting.
func (s *statefulInstance) connect(http2 bool) *pinnedClient {
	s.t.Helper()
	var conn interface {
		http.RoundTripper
		io.Closer
	}
	var err error
	if http2 {
		transport := &http.Transport{Protocols: &http.Protocols{}}
		transport.Protocols.SetUnencryptedHTTP2(true)
		conn, err = transport.NewClientConn(s.t.Context(), "http", s.address)
	} else {
		conn, err = dialHTTP1(s.address)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	c := &pinnedClient{s: s, client: &http.Client{Transport: conn, Timeout: timeout}}
	c.do("GET", "/", "")
	return c
}

// http1Conn is an HTTP/1.1 connection that only the server ends. That of net/http closes itself if its writing goroutine
// is delayed by 50 ms, as on a busy machine.
type http1Conn struct {
	net.Conn
	responses *bufio.Reader
}

func dialHTTP1(address string) (*http1Conn, error) {
	conn, err := net.Dial("tcp", address)
	return &http1Conn{conn, bufio.NewReader(conn)}, err
}

// RoundTrip implements http.RoundTripper.
func (c *http1Conn) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := errors.Join(c.SetDeadline(time.Now().Add(timeout)), r.Write(c)); err != nil {
		return nil, err
	}
	return http.ReadResponse(c.responses, r)
}

func (c *pinnedClient) do(method, path, body string) (status int, text string) {
	t := c.s.t
	t.Helper()
	r, err := http.NewRequest(method, "http://"+c.s.address+path, strings.NewReader(body))
	if err != nil {
		t.Error(err)
		return 0, ""
	}
	response, err := c.client.Do(r)
	if err != nil {
		t.Errorf("process %d: %v\n%s", c.pid, err, c.s.read(c.s.log))
		return 0, ""
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if err != nil {
		t.Error(err)
	}
	c.pid, _ = strconv.Atoi(response.Header.Get("X-Pid"))
	return response.StatusCode, string(b)
}

func (c *pinnedClient) get(path string) string {
	c.s.t.Helper()
	_, text := c.do("GET", path, "")
	return text
}

func keyvalZones() []string { return []string{"memory", "file", "synced"} }

func (c *pinnedClient) addKey(zone, key string) {
	c.s.t.Helper()
	if status, text := c.do("POST", "/api/9/http/keyvals/"+zone, fmt.Sprintf(`{%q:"v"}`, key)); status != http.StatusCreated {
		c.s.t.Errorf("process %d, adding a key to zone %s: %d %s", c.pid, zone, status, text)
	}
}

// checkShared checks that a write through one process is immediately visible in the other. Each function returns a
// client of its process for one request.
func (s *statefulInstance) checkShared(writer, reader func() *pinnedClient) (key string) {
	s.t.Helper()
	for range 3 {
		id := s.uniqueName()
		home := writer().get("/app?login=" + id)
		for range 2 { // round robin would hit the right backend once
			if got := reader().get("/app?sid=" + id); got != home {
				s.t.Errorf("a session of backend %s was routed to backend %s", home, got)
			}
		}
	}
	key = s.uniqueName()
	for _, zone := range keyvalZones() {
		writer().addKey(zone, key)
	}
	if got := reader().get("/value?key=" + key); got != "v,v,v" {
		s.t.Errorf("keyval variables after a write through the other process: %q", got)
	}
	writer().get("/limited?key=" + key)
	if status, _ := reader().do("GET", "/limited?key="+key, ""); status != http.StatusServiceUnavailable {
		s.t.Errorf("a request above limit_req's rate got %d", status)
	}
	s.command("upstream", "down", "app", s.backends[0])
	if got := reader().get("/app") + reader().get("/app"); got != "11" {
		s.t.Errorf("with backend 0 down, requests went to %s", got)
	}
	s.command("upstream", "up", "app", s.backends[0])
	return key
}

func (s *statefulInstance) command(args ...string) {
	s.t.Helper()
	if stderr, code := s.weir(args...); code != 0 {
		s.t.Errorf("weir %q: %s", args, stderr)
	}
}

// beginUpgrade returns when the new process serves. The channel gets what the command prints to stderr.
func (s *statefulInstance) beginUpgrade(watch string) (pid int, result <-chan string) {
	s.t.Helper()
	before := strings.Count(s.read(s.log), "is accepting clients")
	done := make(chan string, 1)
	go func() {
		stderr, _ := s.weir("upgrade", "--watch", watch)
		done <- stderr
	}()
	s.eventually("new process", func() bool { return strings.Count(s.read(s.log), "is accepting clients") > before })
	return s.servingPID(), done
}

func (s *instance) kill(pid int, sig syscall.Signal) {
	s.t.Helper()
	if err := syscall.Kill(pid, sig); err != nil {
		s.t.Fatalf("%v: %v", sig, err)
	}
}

func always(c *pinnedClient) func() *pinnedClient { return func() *pinnedClient { return c } }

// pool opens n connections and hands each out once: a draining process closes a connection after its next response.
func (s *statefulInstance) pool(n int) func() *pinnedClient {
	var clients []*pinnedClient
	for range n {
		clients = append(clients, s.connect(false))
	}
	return func() *pinnedClient {
		c := clients[0]
		clients = clients[1:]
		return c
	}
}

func forEachMain(t *testing.T, test func(t *testing.T, s *statefulInstance)) {
	t.Parallel()
	for _, name := range []string{"plain", "data", "cluster and user"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			skipUnlessAvailable(t, upgradeConfigs()[name])
			test(t, newStatefulInstance(t, upgradeConfigs()[name]))
		})
	}
}

// TestUpgradeSharesState checks both directions while the old process stands by, and after each kind of rollback.
func TestUpgradeSharesState(t *testing.T) {
	forEachMain(t, func(t *testing.T, s *statefulInstance) {
		for _, sig := range []syscall.Signal{syscall.SIGQUIT, syscall.SIGKILL} {
			old := s.connect(sig == syscall.SIGKILL)
			pid, result := s.beginUpgrade("50s")
			next := s.connect(false)
			left := s.pool(18)
			if old.pid == pid || next.pid != pid {
				t.Fatalf("the clients are served by %d and %d, the new process is %d", old.pid, next.pid, pid)
			}
			keys := []string{s.checkShared(always(next), always(old)), s.checkShared(always(old), always(next))}
			id := s.uniqueName()
			home := next.get("/app?login=" + id)
			keys = append(keys, s.uniqueName())
			for _, zone := range keyvalZones() {
				next.addKey(zone, keys[2])
			}
			s.command("upstream", "down", "app", s.backends[0])
			s.command("upstream", "up", "app", s.backends[0])

			s.kill(pid, sig)
			if stderr := <-result; !strings.Contains(stderr, "keeps serving") {
				t.Fatalf("no rollback after %v: %q", sig, stderr)
			}
			if got := old.get("/app?sid="+id) + old.get("/app?sid="+id); got != home+home {
				t.Errorf("after %v, a session of backend %s was routed to %s", sig, home, got)
			}
			old.addKey("file", s.uniqueName())
			for _, key := range keys {
				if got := old.get("/value?key=" + key); got != "v,v,v" {
					t.Errorf("after %v, key %s has the values %q", sig, key, got)
				}
				if !strings.Contains(s.read(s.dir+"/body/keyval.json"), `"`+key+`"`) {
					t.Errorf("after %v, the state file lacks key %s", sig, key)
				}
			}
			if sig == syscall.SIGQUIT { // the rolled-back process still has clients
				s.checkShared(always(old), left)
				s.checkShared(left, always(old))
			}
		}
	})
}

// TestOldestProcessFollowsLaterUpgrades keeps clients on the first process until the second one has exited.
func TestOldestProcessFollowsLaterUpgrades(t *testing.T) {
	forEachMain(t, func(t *testing.T, s *statefulInstance) {
		first := s.servingPID()
		oldest := s.pool(24)
		s.command("upgrade", "--watch", "1ms")
		second := s.servingPID()
		s.eventually("second upgrade", func() bool { _, code := s.weir("upgrade", "--watch", "1ms"); return code == 0 })
		s.eventually("exit of the second process", func() bool { return s.exited(second) })
		newest := s.connect(false)
		oldest().get("/api/9/nginx") // waits until it has found the third process
		s.checkShared(always(newest), oldest)
		s.checkShared(oldest, always(newest))

		s.unhealthy.Store(true)
		s.eventually("failed health check", func() bool { return newest.get("/app")+newest.get("/app") == "11" })
		oldest().addKey("memory", s.uniqueName()) // returns after an update
		if got := oldest().get("/app") + oldest().get("/app"); got != "11" {
			t.Errorf("with backend 0 unhealthy, requests went to %s", got)
		}

		s.signal("reopen")
		s.waitForLog(fmt.Sprintf("%d#%d: reopening logs", first, first))
		s.signal("stop")
		s.waitForLog(fmt.Sprintf("%d#%d: signal 15 (SIGTERM) received", first, first))
	})
}

// TestUpgradeSharesPurges purges through each process an entry that the other one holds in memory.
func TestUpgradeSharesPurges(t *testing.T) {
	t.Parallel()
	s := newStatefulInstance(t, "")
	old := s.connect(false)
	_, result := s.beginUpgrade("50s")
	next := s.connect(false)
	for _, pair := range [][2]*pinnedClient{{old, next}, {next, old}} {
		for _, wildcard := range []string{"", "*"} {
			purger := pair[0]
			reader := pair[1]
			path := "/cached?key=" + s.uniqueName()
			var cached string
			for _, c := range []*pinnedClient{purger, reader} { // each process has an index of its own
				s.eventually("cache hits", func() bool {
					cached = c.get(path)
					return c.get(path)+c.get(path) == cached+cached
				})
			}
			if status, _ := purger.do("GET", path+wildcard+"&purge=1", ""); status != http.StatusNoContent {
				t.Errorf("purging %s%s through process %d: status %d", path, wildcard, purger.pid, status)
			}
			if reader.get(path) == cached {
				t.Errorf("process %d still serves %s%s after a purge", reader.pid, path, wildcard)
			}
		}
	}
	s.kill(old.pid, syscall.SIGQUIT)
	<-result
}

// TestUpgradeLosesNoWrite writes over keepalive connections throughout an upgrade.
func TestUpgradeLosesNoWrite(t *testing.T) {
	forEachMain(t, func(t *testing.T, s *statefulInstance) {
		var writers sync.WaitGroup
		var stop atomic.Bool
		written := make([][]string, len(keyvalZones()))
		for i, zone := range keyvalZones() {
			c := s.connect(i == 0)
			writers.Go(func() {
				for last := false; !last && !t.Failed() && len(written[i]) < 5000; {
					last = stop.Load()
					key := s.uniqueName()
					c.addKey(zone, key)
					written[i] = append(written[i], key)
				}
			})
		}
		old := s.servingPID()
		_, result := s.beginUpgrade("50s")
		stop.Store(true)
		writers.Wait()
		s.kill(old, syscall.SIGQUIT)
		if stderr := <-result; stderr != "" {
			t.Fatal(stderr)
		}
		for i, zone := range keyvalZones() {
			all := s.connect(false).get("/api/9/http/keyvals/" + zone)
			for _, key := range written[i] {
				if !strings.Contains(all, `"`+key+`"`) {
					t.Fatalf("zone %s has lost key %s, one of %d", zone, key, len(written[i]))
				}
			}
		}
	})
}

func TestUpgradeRollsBackHungProcess(t *testing.T) {
	testtier.Slow(t) // a probe times out after 5 s
	t.Parallel()
	s := newStatefulInstance(t, "")
	old := s.servingPID()
	pid, result := s.beginUpgrade("4s")
	s.kill(pid, syscall.SIGSTOP)
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGCONT) }) // if the test fails, so that it can be stopped
	if stderr := <-result; !strings.Contains(stderr, "did not respond") {
		t.Fatalf("weir upgrade printed %q", stderr)
	}
	if c := s.connect(false); c.pid != old || s.servingPID() != old {
		t.Errorf("process %d serves, the pid file names %d, want %d", c.pid, s.servingPID(), old)
	}
	s.eventually("exit of the hung process", func() bool { return s.exited(pid) }) // its sockets close before it has exited
}

// TestCommandsWaitForHandover runs commands while neither process has the control socket.
func TestCommandsWaitForHandover(t *testing.T) {
	t.Parallel()
	s := newStatefulInstance(t, "data DIR/data;")
	// The new process opens logs after it has taken over the data directory, and blocks on this one until it has a reader.
	pipe := s.dir + "/pipe"
	if err := syscall.Mkfifo(pipe, 0o644); err != nil {
		t.Fatal(err)
	}
	writeFile(t, s.conf, strings.Replace(s.read(s.conf), "access_log off;", "access_log "+pipe+";", 1))
	var commands sync.WaitGroup
	commands.Go(func() { s.command("upgrade", "--watch", "1ms") })
	s.eventually("removal of the control socket", func() bool { _, err := os.Stat(s.dir + "/data/control.sock"); return err != nil })
	writeFile(t, s.conf, strings.Replace(s.read(s.conf), "return 200 one", "return 200 two", 1))
	commands.Go(func() { s.command("upstream", "down", "app", s.backends[0]) })
	commands.Go(func() { s.command("-s", "reload") })
	s.waitForLog("signal process started")
	reader, err := os.OpenFile(pipe, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	commands.Wait()
	c := s.connect(false)
	if got := s.get() + c.get("/app") + c.get("/app"); got != "two11" {
		t.Errorf("after a reload and with backend 0 down: %q", got)
	}
}

// TestClusterRestartTestsConfiguration checks that the privileged process runs the test: only root can read the file.
func TestClusterRestartTestsConfiguration(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newStatefulInstance(t, upgradeConfigs()["cluster and user"])
	good := s.read(s.conf)
	old := s.servingPID()
	if err := os.Chmod(s.conf, 0o600); err != nil {
		t.Fatal(err)
	}
	restart := func() (string, int) {
		return s.weir("cluster", "restart", "--watch", "1ms", "--socket", s.dir+"/data/control.sock")
	}
	writeFile(t, s.conf, good+"foo bar;\n")
	stderr, code := restart()
	if code != 1 || !strings.Contains(stderr, `no node was restarted, because the check failed on node lb1: [emerg] unknown directive "foo"`) {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	writeFile(t, s.conf, good)
	if stderr, code := restart(); code != 0 || s.servingPID() == old {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

// TestCommandsSurviveUpgrade sends a reload to the old process, and a reload and a drain to a new one that is then rolled back.
func TestCommandsSurviveUpgrade(t *testing.T) {
	t.Parallel()
	s := newStatefulInstance(t, "")
	respond := func(before, word string) {
		writeFile(t, s.conf, strings.Replace(s.read(s.conf), "return 200 "+before, "return 200 "+word, 1))
	}
	old := s.servingPID()
	pid, result := s.beginUpgrade("50s")
	respond("one", "two")
	s.kill(old, syscall.SIGHUP)
	s.eventually("reload in the new process", func() bool { return s.get() == "two" })
	respond("two", "three; } location /ready { ready")
	s.signal("reload")
	s.command("node", "drain", "--timeout", "0")
	s.kill(pid, syscall.SIGKILL)
	<-result
	s.eventually("reload after the rollback", func() bool { return s.get() == "three" })
	response, err := s.client.Get("http://weir/ready")
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("a drained node is %s after a rollback", response.Status)
	}
}
