package management

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/feature/servers"
)

// sharedCluster is a cluster whose nodes take their http block from the shared configuration. Each node's listen
// directive is in its local directory.
type sharedCluster struct {
	*harness.Cluster
	upstream string // the upstream block of every version
}

// newSharedCluster prepares the nodes. lines go into their shared_config blocks.
func newSharedCluster(t *testing.T, nodes int, lines string) *sharedCluster {
	t.Helper()
	c := &sharedCluster{Cluster: harness.NewCluster(t, nodes)}
	c.upstream = fmt.Sprintf("upstream app { zone app 1m; server %s; }", harness.StartNamedBackend(t, "one"))
	for _, n := range c.Nodes {
		c.writeOwnFile(n, "", lines)
		harness.WriteTree(t, n.Path("local"), map[string]string{"listen.conf": "listen " + n.Addr + ";"})
	}
	return c
}

func (c *sharedCluster) writeOwnFile(n *harness.Node, mainLines, sharedLines string) {
	harness.WriteTree(c.T, n.Path(""), map[string]string{"weir.conf": fmt.Sprintf(`%s worker_processes 1; worker_shutdown_timeout 2s; error_log error.log notice; pid weir.pid;
cluster { name %s; node %s; listen %s; join %s; expect %d; data data; secret %s; }
shared_config { local local; %s }
`, cmp.Or(mainLines, program.KeepRoot()), n.ClusterName, n.Name, n.Listen, c.JoinAddrs(), len(c.Nodes), n.Secret, sharedLines)})
}

// start forms the cluster and applies the version "first".
func (c *sharedCluster) start() {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.Launch()
		n.MarkUp()
	}
	c.AwaitFormed()
	c.mustApply(c.Nodes[0], c.site("first", ""), "--now")
	c.awaitServed("first")
}

// site writes a configuration that responds with its name at /version, and returns its path. more goes into the server.
func (c *sharedCluster) site(name, more string) string {
	dir := filepath.Join(c.Dir, "site")
	harness.WriteTree(c.T, dir, map[string]string{
		"site.conf": "http {\naccess_log off;\n" + c.upstream + "\ninclude conf.d/*.conf;\n}\n",
		"conf.d/app.conf": fmt.Sprintf(`server {
include @local/listen.conf; http2 on;
location = /version { return 200 %s; }
%s
location / { proxy_pass http://app; }
location /wstunnel/ { proxy_pass http://app; proxy_set_header Upgrade websocket; proxy_set_header Connection upgrade; }
}
`, name, more),
	})
	return filepath.Join(dir, "site.conf")
}

// config runs a "weir config" command on a node.
func (c *sharedCluster) config(n *harness.Node, args ...string) (output string, exitCode int) {
	cmd := exec.CommandContext(c.T.Context(), c.Binary, slices.Concat([]string{"config"}, args, []string{"-p", n.Path(""), "-c", "weir.conf"})...)
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

func (c *sharedCluster) expect(n *harness.Node, wantCode int, want string, args ...string) string {
	c.T.Helper()
	out, code := c.config(n, args...)
	if code != wantCode || !strings.Contains(out, want) {
		c.DumpLogs()
		c.T.Fatalf("weir config %s: exit code %d, want %d and %q:\n%s", args, code, wantCode, want, out)
	}
	return out
}

func (c *sharedCluster) mustApply(n *harness.Node, args ...string) string {
	c.T.Helper()
	return c.expect(n, 0, "is active", append([]string{"apply"}, args...)...)
}

// startRollout applies a file without waiting for the result.
func (c *sharedCluster) startRollout(n *harness.Node, path string, watch time.Duration) *rollout.Rollout {
	c.T.Helper()
	b, err := bundle.Pack(path, bundle.PackOptions{})
	if err != nil {
		c.T.Fatal(err)
	}
	result, err := n.Client().ApplyConfig(c.T.Context(), &rollout.ApplyRequest{Bundle: *b, WatchMS: new(watch.Milliseconds())})
	if err != nil {
		c.T.Fatal(err)
	}
	return result.Rollout
}

// awaitPhase waits until a rollout is in a phase or has ended.
func (c *sharedCluster) awaitPhase(n *harness.Node, r *rollout.Rollout, phase rollout.Phase) {
	c.T.Helper()
	c.Await("the phase "+string(phase), func() (err error) {
		for r.Phase != phase && !r.Phase.IsFinal() {
			next, err := n.Client().AwaitRollout(c.T.Context(), r)
			if err != nil || next.Phase == r.Phase {
				return errors.Join(err, fmt.Errorf("it is %s", r.Phase))
			}
			*r = next
		}
		return nil
	})
}

// fetch returns the status and body of a response, or the error.
func (c *sharedCluster) fetch(n *harness.Node, method, path, body string) string {
	request, err := http.NewRequestWithContext(c.T.Context(), method, "http://"+n.Addr+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	request.Close = true
	request.SetBasicAuth("user", "PASSWORD-MARKER")
	response, err := (&http.Client{Timeout: harness.Timeout}).Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", string(text))
}

func (c *sharedCluster) get(n *harness.Node, path string) string { return c.fetch(n, "GET", path, "") }

func (c *sharedCluster) awaitServed(name string) {
	c.T.Helper()
	c.Await("version "+name+" on all running nodes", func() error {
		for _, n := range c.Running() {
			if got := c.get(n, "/version"); got != "200 "+name {
				return fmt.Errorf("%s: %s", n.Name, got)
			}
		}
		return nil
	})
}

// sendTraffic sends requests to the nodes until the returned function is called.
func (c *sharedCluster) sendTraffic(path string, nodes ...*harness.Node) (stop func()) {
	done := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			for _, n := range nodes {
				c.get(n, path)
			}
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	}()
	return func() { close(done); <-stopped }
}

func (c *sharedCluster) deadPortSite() string {
	return c.site("dead", "location /health { proxy_pass http://"+loopback.RefusingAddr(c.T).String()+"; }")
}

// TestSharedConfig follows the guide: apply, refusal, automatic and manual rollback, and the views of the versions.
func TestSharedConfig(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 3, "")
	c.start()
	a := c.Nodes[0]
	b := c.Nodes[1]
	last := c.Nodes[2]
	c.expect(b, 0, "no changes: version 1 is current", "apply", c.site("first", ""))
	c.expect(b, 0, "+location = /version { return 200 dry; }", "apply", "--dry-run", c.site("dry", ""))

	for n, text := range map[*harness.Node]string{a: "", b: "", last: "\nbogus on;"} {
		harness.WriteTree(t, n.Path("local"), map[string]string{"extra.conf": text})
	}
	c.expect(a, 1, fmt.Sprintf(`invalid on node %s: unknown directive "bogus" in %s:2`, last.Name, last.Path("local/extra.conf")),
		"apply", c.site("invalid", "include @local/extra.conf;"))

	stop := c.sendTraffic("/health", b)
	for range 200 { // make b the busiest node
		c.get(b, "/health")
	}
	c.expect(a, 1, "version 2 was rolled back, and the nodes run version 1: on node "+b.Name+", client-facing errors rose",
		"apply", "--watch", "1m", c.deadPortSite())
	stop()
	for _, n := range c.Nodes {
		if got, loaded := c.get(n, "/version"), strings.Contains(n.Log(), "loaded version 2"); got != "200 first" || loaded != (n == b) {
			t.Errorf("%s serves %q, and loaded the broken version: %t", n.Name, got, loaded)
		}
	}

	harness.WriteTree(t, filepath.Join(c.Dir, "site"), map[string]string{"users": "user:{PLAIN}PASSWORD-MARKER\n"})
	site := c.site("CONFIG-MARKER",
		"location /private { auth_basic on; auth_basic_user_file users; proxy_pass http://app; } "+
			"location /ro/ { api write=on; } location /rw/ { api role=admin; }")
	shown := c.expect(last, 0, "too little traffic to evaluate", "apply", "--watch", "1ms", "--reason", "login", site)
	shown += c.expect(a, 0, "# file users: 28 bytes, not shown", "show") +
		c.expect(a, 0, "users: added (contents not shown)", "diff") + c.expect(a, 0, "", "show", "-o", "json")
	c.expect(a, 0, "rolled back", "history")
	for path, want := range map[string]string{
		"/private": "200 ", "/ro/weir/2/config": `200 {"current":3`, "/ro/weir/2/config/versions/3": "403 ", "/ro/weir/2/config/versions/3/diff": "403 ",
		"/rw/weir/2/config/versions/3": "CONFIG-MARKER", "/rw/weir/2/config/versions/3/diff?from=1": "CONFIG-MARKER", "/rw/weir/2/config/versions/9": "404 ",
		"/ro/weir/2/history/events": "version 2 was rolled back",
	} {
		got := c.get(b, path)
		shown += got
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
	if strings.Contains(shown, "PASSWORD-MARKER") {
		t.Errorf("the password file is shown:\n%s", shown)
	}
	checkNotStored(t, a.Path("data"), "-MARKER")

	if got := c.fetch(b, "POST", "/rw/weir/2/config/rollback", "{}"); !strings.HasPrefix(got, `200 {"rollout"`) {
		t.Errorf("rollback through the API: %s", got)
	}
	c.awaitServed("first")
	c.Await("the end of the rollback", func() error {
		var status rollout.Status
		out, _ := c.config(a, "status", "-o", "json")
		if err := json.Unmarshal([]byte(out), &status); err != nil || status.Current != 1 {
			return errors.New(out)
		}
		return nil
	})
	backup := filepath.Join(c.Dir, "backup")
	a.CLI("backup", backup)
	c.expect(a, 0, "version 3 is active", "rollback", "3")
	b.CLI("restore", backup)
	c.awaitServed("first")
}

// TestSharedConfigGuide loads the guide's version with the guide's own file.
func TestSharedConfigGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(harness.RepoRoot, "docs/guides/shared-configuration.md"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	blocks := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindAllStringSubmatch(string(page), 2)
	static := regexp.MustCompile("`(location /static/ .*?)`").FindStringSubmatch(string(page))[1]
	site := strings.Replace(blocks[0][1], "location ", static+" location ", 1)
	harness.WriteTree(t, dir, map[string]string{"site.conf": site, "weir.conf": blocks[1][1]})
	own, ownErr := config.Load(config.Options{File: filepath.Join(dir, "weir.conf")})
	b, err := bundle.Pack(filepath.Join(dir, "site.conf"), bundle.PackOptions{})
	err = errors.Join(ownErr, err)
	if err == nil {
		_, err = config.LoadSharedConfig(own, b)
	}
	if err != nil {
		t.Error(err)
	}
}

// checkNotStored fails the test if a file below dir contains text.
func checkNotStored(t *testing.T, dir, text string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if data, _ := os.ReadFile(path); bytes.Contains(data, []byte(text)) {
			t.Errorf("%s contains %q", path, text)
		}
		return nil // files come and go
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestSharedConfigLifecycle checks that a node has the current version whenever it serves: when it is new, and after an
// absence, a reload, an upgrade and a start without a quorum.
func TestSharedConfigLifecycle(t *testing.T) {
	testtier.RaceProcesses(t)
	t.Parallel()
	c := newSharedCluster(t, 3, "")
	c.start()
	a := c.Nodes[0]
	b := c.Nodes[1]
	last := c.Nodes[2]
	expectServed := func(when string, n *harness.Node, name string) {
		t.Helper()
		var got string
		c.Await("the first response", func() error { // a port also accepts connections for an instant when it is bound
			got = c.get(n, "/version")
			if !strings.HasPrefix(got, "200 ") {
				return errors.New(got)
			}
			return nil
		})
		if got != "200 "+name {
			t.Fatalf("%s, %s serves %q:\n%s", when, n.Name, got, n.Log())
		}
	}
	last.Quit()
	c.AwaitFormed()
	c.expect(a, 0, "not validated on "+last.Name, "apply", "--now", c.site("second", ""))
	last.Start()
	expectServed("after an absence", last, "second")

	b.CLI("-s", "reload")
	b.Upgrade()
	expectServed("after a reload and an upgrade", b, "second")
	if out := b.CLI("-T"); !strings.Contains(out, "version 2 of the shared configuration is valid") || !strings.Contains(out, "return 200 second") {
		t.Errorf("weir -T: %s", out)
	}
	c.AwaitFormed()
	c.mustApply(b, c.site("third", ""), "--now")

	// A node that cannot load the version stays in the cluster with its ports closed, until its own file is corrected.
	last.Quit()
	c.writeOwnFile(last, "", "ports 1;")
	last.Launch()
	c.Await("the failure", func() error {
		if out, _ := c.config(a, "status"); !strings.Contains(out, "listening on port") {
			return errors.New(out)
		}
		return nil
	})
	c.writeOwnFile(last, "", "")
	last.CLI("-s", "reload")
	last.AwaitServing()
	expectServed("after a correction", last, "third")

	added := c.NewNode(4)
	c.writeOwnFile(added, "", "")
	harness.WriteTree(t, added.Path("local"), map[string]string{"listen.conf": "listen " + added.Addr + ";"})
	added.Start()
	expectServed("as a new node", added, "third")

	for _, n := range []*harness.Node{added, b, last} {
		n.Kill()
	}
	a.Quit()
	a.Start()
	expectServed("without a quorum", a, "third")
}

// TestSharedConfigEscapes checks what a version cannot reach at request time, although "read" covers the data directory
// and the secret. As root, it runs with the user directive.
func TestSharedConfigEscapes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "")
	n := c.Nodes[0]
	outside := t.TempDir()
	harness.WriteTree(t, outside, map[string]string{"file": "outside"})
	harness.WriteTree(t, n.Path(""), map[string]string{"www/file": "served", "logs/.keep": ""})
	err := errors.Join(os.Chmod(c.Dir, 0o755), os.Chmod(n.Path(""), 0o755), os.Symlink(c.Secret, n.Path("www/secret")),
		os.Symlink("../data", n.Path("www/data")), os.Symlink(outside, n.Path("www/outside")))
	if err != nil {
		t.Fatal(err)
	}
	c.writeOwnFile(n, map[bool]string{true: "user nobody;"}[os.Geteuid() == 0], "read "+c.Dir+"; write logs; sockets "+c.Dir+";")
	c.start()
	c.mustApply(n, c.site("escapes", `access_log logs/access.log;
		location /www/ { root .; autoindex on; }
		location /any { alias $arg_f; }
		location /exists { if (-e `+n.Path("")+`/$arg_f) { return 200 yes; } return 200 no; }
		location /socket { proxy_pass http://unix:$arg_f:/v2/status; }`), "--now")
	for path, want := range map[string]string{
		"/www/file": "200 served", "/any?f=" + n.Path("www/file"): "200 served", "/exists?f=www": "200 yes",
		"/www/secret": "403", "/www/data/node.json": "403", "/www/data/": "403", "/www/outside/file": "403",
		"/any?f=" + c.Secret: "403", "/any?f=" + n.Path("data/node.json"): "403", "/any?f=" + outside + "/file": "403",
		"/exists?f=data": "200 no", "/socket?f=" + n.Client().SocketPath: "502",
	} {
		if got := c.get(n, path); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %.100s, want %s", path, got, want)
		}
	}
	c.Await("the access log", func() error {
		if text, err := os.ReadFile(n.Path("logs/access.log")); !bytes.Contains(text, []byte("/www/file")) {
			return fmt.Errorf("%q, %v", text, err)
		}
		return nil
	})
	c.expect(n, 1, "the data directory, the cluster secret, the audit log and /proc are never allowed", "apply", c.site("data", "root data;"))
}

// TestSharedConfigWithUser serves a packed certificate on a port that only root can bind, also after an upgrade.
func TestSharedConfigWithUser(t *testing.T) {
	testtier.Slow(t)
	program.RequireRoot(t)
	t.Parallel()
	addr := loopback.ReserveSubnet(t) + "1:977"
	if l, err := net.Listen("tcp", addr); err != nil {
		program.SkipIfDenied(t, "bind a port below 1024", syscall.EPERM)
	} else {
		l.Close()
	}
	c := newSharedCluster(t, 1, "")
	n := c.Nodes[0]
	c.writeOwnFile(n, "user nobody;", "ports 977 1024-65535;")
	site := c.site("tls", "listen "+addr+" ssl; ssl_certificate site.crt; ssl_certificate_key site.key;")
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "shared.example")
	err = errors.Join(err, pair.Write(filepath.Dir(site), "site"), os.Chmod(c.Dir, 0o755), os.Chmod(n.Path(""), 0o755))
	if err != nil {
		t.Fatal(err)
	}
	n.Launch()
	n.MarkUp()
	c.AwaitFormed()
	c.mustApply(n, site, "--now")
	if err := os.RemoveAll(filepath.Dir(site)); err != nil {
		t.Fatal(err)
	}
	for _, step := range []func(){func() {}, func() { n.CLI("-t") }, n.Upgrade} {
		step()
		c.Await("the packed certificate", func() error {
			conn, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true})
			if err != nil {
				return err
			}
			defer conn.Close()
			return conn.ConnectionState().PeerCertificates[0].VerifyHostname("shared.example")
		})
	}
	checkNotStored(t, n.Path("data"), "BEGIN CERTIFICATE")
	c.AwaitFormed()
	c.expect(n, 1, "listening on port 976 is not allowed", "apply", c.site("other", "listen "+strings.TrimSuffix(addr, "7")+"6;"))
}

// largeSite writes a configuration with nearly the maximum number and size of files.
func (c *sharedCluster) largeSite(name string) string {
	files := map[string]string{}
	for i := range bundle.MaxFiles - 2 {
		files[fmt.Sprint("many/", i)] = fmt.Sprintf("# %s %d\n", name, i) + strings.Repeat("#"+strings.Repeat("x", 1000)+"\n", 4)
	}
	harness.WriteTree(c.T, filepath.Join(c.Dir, "site"), files)
	return c.site(name, "include many/*;")
}

// TestMeasureSharedConfigTransfer measures other writes while the largest version is stored, then kills the leader in the
// middle of such a transfer.
func TestMeasureSharedConfigTransfer(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	c := newSharedCluster(t, 3, "")
	c.start()
	leader := c.Leader()
	follower := c.Nodes[(slices.Index(c.Nodes, leader)+1)%3]
	apply := func(name string) chan string {
		site := c.largeSite(name)
		done := make(chan string, 1)
		go func() {
			out, _ := c.config(follower, "apply", "--now", site)
			done <- out[max(0, len(out)-200):]
		}()
		return done
	}
	var writes measured.Durations
	done := apply("large")
	start := time.Now()
	for i := 0; len(done) == 0; i++ {
		begin := time.Now()
		if _, err := leader.Client().AddServer(t.Context(), "app", servers.AddServerRequest{Server: fmt.Sprint("127.0.0.1:", 1+i)}); err != nil {
			t.Fatal(err)
		}
		writes = append(writes, time.Since(begin))
	}
	measured.Record(t, "writes during the apply of 8 MB in 2,000 files", len(writes),
		fmt.Sprintf("%s; the apply took %s", writes, time.Since(start).Round(time.Millisecond)))
	c.awaitServed("large")
	writes.CheckTailLatency(t, "a write", time.Second)

	done = apply("interrupted")
	c.Await("the transfer", func() error {
		if status, err := follower.Client().ConfigStatus(t.Context()); err != nil || status.Rollout.Phase.IsFinal() {
			return errors.Join(err, errors.New("not started"))
		}
		return nil
	})
	leader.Kill()
	out := <-done
	t.Log(out)
	leader.Start()
	c.awaitServed(map[bool]string{false: "large", true: "interrupted"}[strings.Contains(out, "is active")])
}

// TestSharedConfigUnderLoad applies versions while sticky clients send requests. None may fail or lose its session.
func TestSharedConfigUnderLoad(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	applyUnderLoad(t, 3)
}

func applyUnderLoad(t *testing.T, applies int) (requests int64) {
	c := newSharedCluster(t, 3, "")
	c.upstream = fmt.Sprintf("upstream app { zone app 1m; server %s; server %s; sticky cookie srv_id expires=1h path=/; }",
		c.StartApp("one"), c.StartApp("two"))
	c.start()
	clients := c.LoginClients(12)
	clients.RunDuring(c.Cluster, func() {
		for i := range applies {
			c.mustApply(c.Nodes[i%3], c.site(fmt.Sprint("v", i), ""), []string{"--now", "--watch=300ms"}[i%2])
		}
	})
	return int64(clients.Requests.Load())
}

func TestMeasureSharedConfigApplies(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	measured.Record(t, "50 applies of a shared configuration under load", 50,
		fmt.Sprintf("%d requests with sticky cookies, none failed or lost its session", applyUnderLoad(t, 50)))
}

func TestMeasureSharedConfigTimes(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	c := newSharedCluster(t, 3, "")
	c.start()
	var rollbacks, large measured.Durations
	stop := c.sendTraffic("/health", c.Nodes...)
	for range 5 {
		site := c.deadPortSite()
		start := time.Now()
		c.expect(c.Nodes[0], 1, "errors rose", "apply", site)
		rollbacks = append(rollbacks, time.Since(start))
	}
	var locations strings.Builder
	for i := range 200 {
		c.upstream += fmt.Sprintf("\nupstream u%d { zone u%d 64k;", i, i)
		for j := range 5 {
			c.upstream += fmt.Sprintf(" server 127.1.%d.%d:8080;", i, j+1)
		}
		c.upstream += " }"
		fmt.Fprintf(&locations, "location /l%d/ { proxy_pass http://u%d; }\n", i, i)
	}
	for i := range 10 {
		site := c.site(fmt.Sprint("v", i), locations.String())
		start := time.Now()
		c.mustApply(c.Nodes[i%3], site, "--now")
		large = append(large, time.Since(start))
	}
	stop()
	measured.Record(t, "a version with a dead port is rolled back", len(rollbacks), rollbacks.String())
	measured.Record(t, "apply --now with 1,000 servers and 200 locations", len(large), large.String())
	rollbacks.CheckTailLatency(t, "rollback", 15*time.Second)
	large.CheckTailLatency(t, "apply --now", time.Second)
}

// TestSharedConfigLeaderKilled kills the leader during the watch. TestMeasureSharedConfigLeaderKilled covers each phase.
func TestSharedConfigLeaderKilled(t *testing.T) {
	testtier.RaceProcesses(t)
	t.Parallel()
	killLeaderIn(t, rollout.WatchingCanary)
}

func TestMeasureSharedConfigLeaderKilled(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	phases := []rollout.Phase{rollout.Validating, rollout.WatchingCanary, rollout.Activating, rollout.RollingBack}
	killLeaderIn(t, slices.Repeat(phases, 2)...)
	measured.Record(t, "leader killed in each phase of a rollout", 2*len(phases), "all nodes ended on one version")
}

func killLeaderIn(t *testing.T, phases ...rollout.Phase) {
	c := newSharedCluster(t, 3, "")
	c.start()
	current := "first"
	for i, phase := range phases {
		leader := c.Leader()
		name := fmt.Sprint("v", i)
		follower := c.Nodes[(slices.Index(c.Nodes, leader)+1)%3]
		site := c.site(name, "")
		if phase == rollout.RollingBack {
			site = c.deadPortSite()
		}
		stop := c.sendTraffic("/health", c.Nodes...)
		r := c.startRollout(follower, site, time.Second)
		c.awaitPhase(follower, r, phase)
		leader.Kill()
		killedIn := r.Phase
		c.awaitPhase(follower, r, rollout.Done)
		stop()
		t.Logf("leader killed in %s: %s %s", killedIn, r.Phase, r.Reason)
		if r.Phase == rollout.Done {
			current = name
		}
		leader.Start()
		c.awaitServed(current)
		c.AwaitFormed()
	}
}
