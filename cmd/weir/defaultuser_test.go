package main

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// newRootInstance is newInstance for a test that needs root.
func newRootInstance(t *testing.T) *instance {
	t.Helper()
	program.RequireRoot(t)
	return newInstance(t)
}

// create creates a file in the instance's directory, or a directory if name ends with a slash.
func (s *instance) create(name string, mode os.FileMode, text string) {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	var err error
	if strings.HasSuffix(name, "/") {
		err = os.Mkdir(path, mode)
	} else {
		err = os.WriteFile(path, []byte(text), mode)
	}
	if err := errors.Join(err, os.Chmod(path, mode)); err != nil {
		s.t.Fatal(err)
	}
}

// writeHTTP is like write, with extra directives for the http block.
func (s *instance) writeHTTP(main, http, server string) {
	s.t.Helper()
	s.write("one", main, server)
	writeFile(s.t, s.conf, strings.Replace(s.read(s.conf), "http {", "http {"+strings.ReplaceAll(http, "DIR", s.dir), 1))
}

// expectStatus checks the status of the response to a GET request.
func (s *instance) expectStatus(path string, want int) {
	s.t.Helper()
	response, err := s.client.Get("http://weir" + path)
	if err != nil {
		s.t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != want {
		s.t.Errorf("%s: status %d, want %d\n%s", path, response.StatusCode, want, s.read(s.log))
	}
}

// expectUID checks the user of the process in the pid file.
func (s *instance) expectUID(want int) {
	s.t.Helper()
	status := s.read("/proc/" + strings.TrimSpace(s.read(s.pid)) + "/status")
	if !strings.Contains(status, fmt.Sprintf("Uid:\t%d\t%[1]d\t%[1]d\t%[1]d\n", want)) {
		s.t.Fatalf("weir does not serve as user %d:\n%.200s\n%s", want, status, s.read(s.log))
	}
}

// mustRun runs a command of weir, which must succeed.
func (s *instance) mustRun(args ...string) (stderr string) {
	s.t.Helper()
	stderr, code := s.weir(args...)
	if code != 0 {
		s.t.Fatalf("weir %q: exit code %d: %s\n%s", args, code, stderr, s.read(s.log))
	}
	return stderr
}

func TestServesAsNobodyWithoutUser(t *testing.T) {
	t.Parallel()
	for main, status := range map[string]int{"": http.StatusForbidden, "user root;": http.StatusOK} {
		s := newRootInstance(t)
		s.create("site/", 0o755, "")
		s.create("site/.env", 0o600, "secret")
		s.write("one", main, "location /.env { root DIR/site; }")
		if stderr := s.mustRun("-t", "-q"); stderr != "" {
			t.Errorf("%q: -t prints %s", main, stderr)
		}
		s.start()
		s.expectStatus("/.env", status)
		s.signal("reload")
		s.expectStatus("/.env", status)
	}
}

func TestNamingTheDefaultUserNeedsNoRestart(t *testing.T) {
	t.Parallel()
	s := newRootInstance(t)
	s.write("one", "", "")
	s.start().write("one", "user nobody;", "")
	s.signal("reload")
}

func TestKeepsRootIfItCannotChangeUser(t *testing.T) {
	t.Parallel()
	without := func(capability string) []string {
		return []string{"setpriv", "--inh-caps=-all", "--bounding-set=-" + capability}
	}
	const hideUsers = `mount --bind /dev/null /etc/passwd; mount --bind /dev/null /usr/bin/getent; exec "$@"`
	for reason, wrapper := range map[string][]string{
		"lacks CAP_SETUID":          without("setuid"),
		"lacks CAP_SETGID":          without("setgid"),
		"lacks CAP_CHOWN":           without("chown"),
		"setresuid(65534) failed":   {"unshare", "--user", "--map-root-user"},
		`getpwnam("nobody") failed`: {"unshare", "--mount", "sh", "-ec", hideUsers, "sh"},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			s := newRootInstance(t)
			if out, err := exec.Command(program.Require(t, wrapper[0]), append(wrapper[1:], "true")...).CombinedOutput(); err != nil {
				program.SkipIfDenied(t, "run "+wrapper[0], fmt.Errorf("%w: %s", syscall.EPERM, out))
			}
			s.write("one", "data DIR/data;", "")
			s.startWithWrapper(wrapper...)
			s.expectUID(0)
			s.waitForLog(`serving as root, because weir cannot change to the user "nobody"`)
			s.waitForLog(reason)
			s.signal("reload")
			s.expectStatus("/", http.StatusOK)
		})
	}
}

func TestCheckNamesWhatTheUserCannotUse(t *testing.T) {
	t.Parallel()
	s := newRootInstance(t)
	s.create("closed/", 0o700, "")
	s.create("closed/site/", 0o755, "")
	s.create("open/", 0o755, "")
	s.create("shared/", 0o777, "")
	s.create("private", 0o600, "")
	s.create("hook", 0o700, "")
	s.create("open/a.crt", 0o644, "")
	s.create("open/a.key", 0o600, "")
	s.create("shared/a.log", 0o644, "")
	socket, err := net.Listen("unix", s.dir+"/app")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	for _, c := range []struct{ main, http, server, named string }{
		{server: "root DIR/closed;", named: "closed"},
		{server: "root DIR/closed/site;", named: "closed/site"},
		{server: "root DIR/closed/$host;", named: "closed"},
		{server: "location /a { alias DIR/private; }", named: "private"},
		{server: "location /a { proxy_pass http://unix:DIR/app:/b; }", named: "app"},
		{server: "location /a { fastcgi_pass unix:DIR/closed/stopped; }", named: "closed/stopped"},
		{http: "upstream app { server unix:DIR/app; }", named: "app"},
		{server: "access_log syslog:server=unix:DIR/app;", named: "app"},
		{server: "access_log DIR/open/$host.log;", named: "open"},
		{server: "auth_basic a; auth_basic_user_file DIR/private;", named: "private"},
		{server: "auth_basic a; auth_basic_user_file DIR/open/${host}.key;", named: "open/*.key"},
		{server: "listen unix:DIR/tls ssl; ssl_certificate DIR/open/$host.crt; ssl_certificate_key DIR/open/$host.key;", named: "open/*.key"},
		{server: "access_log DIR/shared/$host.log;", named: "shared/*.log"},
		{server: "auth_basic a; auth_basic_user_file DIR/open/$host; access_log DIR/shared/$host.new;"},
		{server: "root DIR/open; proxy_store on;", named: "open"},
		{http: "keyval_zone zone=a:64k state=DIR/open/a.json;", named: "open"},
		{http: "upstream app { zone app 64k; state DIR/open/app.state; }", named: "open"},
		{http: "proxy_cache_path DIR/closed/cache keys_zone=a:1m;", named: "closed/cache"},
		{server: "client_body_temp_path DIR/closed/body;", named: "closed/body"},
		{main: "acme_dns_hook a DIR/hook;", named: "hook"},
		{server: "root DIR/open; access_log DIR/closed/access.log; listen unix:DIR/closed/listen;"},
		{server: "root DIR/missing; location /a { proxy_pass http://unix:DIR/open/stopped; }"},
		{http: "proxy_cache_path DIR/open/cache keys_zone=a:1m; keyval_zone zone=b:64k state=DIR/shared/b.json;"},
		{main: "user root;", server: "root DIR/closed;"},
	} {
		s.writeHTTP(c.main, c.http, c.server)
		stderr := s.mustRun("-t", "-q")
		isNamed := strings.Contains(stderr, `user "nobody" cannot`) && strings.Contains(stderr, `"`+s.dir+"/"+c.named+`"`)
		if (c.named == "" && stderr != "") || (c.named != "" && !isNamed) {
			t.Errorf("%+v: -t prints %q", c, stderr)
		}
	}

	s.write("one", "data DIR/closed/data;", "")
	for _, args := range [][]string{{"-t"}, nil} {
		if stderr, code := s.weir(args...); code != 1 || !strings.Contains(stderr, `user "nobody" cannot use the data directory "`+s.dir) {
			t.Errorf("weir %q: exit code %d: %s", args, code, stderr)
		}
	}
}

// Serving as root, weir creates the parents of its data directory for root alone, and keeps a cluster's members beside it.
func TestOpensDataDirThatRootCreated(t *testing.T) {
	t.Parallel()
	s := newRootInstance(t)
	s.create("var/", 0o700, "")
	s.create("var/data/", 0o700, "")
	s.create("var/data.members", 0o600, "")
	s.write("one", "data DIR/var/data;", "")
	s.mustRun("-t")
	s.start().mustRun("status")
	checkOwners(t, s.dir+"/var/data")
}

func TestSharedTempDirKeepsItsOwner(t *testing.T) {
	t.Parallel()
	s := newRootInstance(t)
	s.create("tmp/", 0o777|os.ModeSticky, "")
	s.create("tmp/.env", 0o600, "secret")
	s.write("one", "", "client_body_temp_path DIR/tmp; location /.env { root DIR/tmp; }")
	s.start()
	s.expectStatus("/.env", http.StatusForbidden)
}

// The packages give the default directory for temporary files to the user of their own configuration file.
func TestTempFilesInStateDirOfAnotherUser(t *testing.T) {
	t.Parallel()
	s := newRootInstance(t)
	needUnshare(t, "--mount")
	s.create("other/", 0o755, "")
	s.write("one", "", "")
	writeFile(t, s.conf, regexp.MustCompile(`\w+_temp_path .*`).ReplaceAllString(s.read(s.conf), ""))
	s.startWithWrapper("unshare", "--mount", "sh", "-ec", `mount -t tmpfs -o mode=755 tmpfs /var/lib; install -d -m 750 -o 33 -g 33 /var/lib/weir
		ln -s "$0" /var/lib/weir/proxy_temp; exec "$@"`, s.dir+"/other")
	if log := s.read(s.log); strings.Contains(log, "client_body_temp") {
		t.Error(log)
	}
	if info, err := os.Stat(s.dir + "/other"); err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 {
		t.Errorf("weir has followed the other user's link: %v", err)
	}
}

func TestParentDeathSignalSurvivesChangeOfUser(t *testing.T) {
	t.Parallel()
	s := newRootInstance(t)
	s.write("one", "", "")
	parent := exec.Command("sh", "-c", `"$@" & wait`, "sh", program.Require(t, "setpriv"), "--pdeathsig=TERM", testbuild.Weir(t), "-c", s.conf)
	if err := parent.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup((&upgradeInstance{instance: s}).stopAll)
	s.eventually("the pid file", func() bool { return s.read(s.pid) != "" })
	_ = parent.Process.Kill()
	_ = parent.Wait()
	s.waitForLog("(SIGTERM) received, exiting")
}

// writeStatefulSite writes a site with a data directory, a state file and a cache, whose root directory only root can use.
func (s *instance) writeStatefulSite(main string) {
	s.t.Helper()
	s.writeHTTP(main+"data DIR/var/weir/data;",
		`keyval_zone zone=flags:64k state=DIR/state/flags.json; keyval $arg_key $flag zone=flags;
		proxy_cache_path DIR/cache levels=1:2 keys_zone=c:1m;
		server { listen unix:DIR/back; return 200 page; }`,
		`root DIR/site; access_log DIR/access.log;
		location /flag { if ($flag) { return 204; } return 404; }
		location /page { proxy_pass http://unix:DIR/back; proxy_cache c; proxy_cache_valid 1h; add_header X-Cache $upstream_cache_status; }`)
}

// TestUpgradeFromRoot upgrades a process that serves as root to one that does not, and back.
func TestUpgradeFromRoot(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := &upgradeInstance{instance: newRootInstance(t)}
	current := testbuild.Weir(t)
	old := testbuild.LastReleaseWeir(t) // COMPAT(0.3.0): it is the last release that serves as root without a user directive
	s.create("site/", 0o700, "")
	s.create("state/", 0o777|os.ModeSticky, "")
	s.writeStatefulSite("")
	s.startWithWrapper("sh", "-c", `shift; exec "$0" "$@"`, old)
	t.Cleanup(s.stopAll)
	upgrade := func(binary string, uid int) {
		t.Helper()
		if stderr, code := s.upgrade("--binary", binary, "--watch", "100ms"); code != 0 {
			t.Fatalf("upgrade to %s: %s\n%s", binary, stderr, s.read(s.log))
		}
		s.expectUID(uid)
	}
	var keys []string
	checkState := func(key string) {
		t.Helper()
		s.mustRun("keyval", "set", "flags", key, "1")
		s.eventually(key+" in the state file", func() bool { return strings.Contains(s.read(s.dir+"/state/flags.json"), key) })
		s.expectCacheStatus("/page/"+key, "MISS", len("page"))
		keys = append(keys, key)
		for _, key := range keys {
			s.expectStatus("/flag?key="+key, http.StatusNoContent)
			s.expectCacheStatus("/page/"+key, "HIT", len("page"))
		}
	}
	checkState("first")

	stderr, code := s.upgrade("--binary", current)
	if code == 0 || !strings.Contains(stderr, `user "nobody" cannot read "`+s.dir+`/site"`) {
		t.Fatalf("upgrade with a closed root directory: exit code %d: %s", code, stderr)
	}
	s.expectUID(0)
	if err := os.Chmod(s.dir+"/site", 0o755); err != nil {
		t.Fatal(err)
	}
	for round := range 2 {
		rootPID := s.servingPID()
		upgrade(current, nobody)
		s.eventually("exit of the old process", func() bool { return s.exited(rootPID) })
		s.eventually("a cache without files of root", func() bool {
			found, err := exec.Command("find", s.dir+"/cache", "-user", "root").Output()
			return err == nil && len(found) == 0
		})
		checkState(fmt.Sprint("nobody", round))
		upgrade(old, 0)
		checkState(fmt.Sprint("root", round))
	}
}

// TestStopReachesOldRootProcess checks that a process which has given up root can still stop its predecessor.
func TestStopReachesOldRootProcess(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	s := newUpgradeInstance(t, "user root;")
	rootPID := s.servingPID()
	client, err := net.Dial("tcp", s.address)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	fmt.Fprint(client, "GET /echo HTTP/1.1\r\nHost: a\r\nUpgrade: echo\r\nConnection: upgrade\r\n\r\n")
	if _, err := client.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	s.write("two", "", "listen "+s.address+";")
	s.mustRun("upgrade", "--watch", "100ms")
	s.expectUID(nobody)
	s.signal("stop")
	s.eventually("exit of the old process", func() bool { return s.exited(rootPID) })
}
