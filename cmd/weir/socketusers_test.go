package main

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// commandAs runs weir as another user, and checks its exit code and that its output contains want.
func (s *instance) commandAs(user syscall.Credential, line string, code int, want string) string {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), testbuild.Weir(s.t), strings.Fields(line+" -c "+s.conf)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &user}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		s.t.Errorf("weir %s as user %d: %v, want exit code %d and %q in:\n%s", line, user.Uid, err, code, want, out)
	}
	return string(out)
}

func TestViewerGroup(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	program.RequireRoot(t)
	const gid = 4200
	byPrimaryGroup := syscall.Credential{Uid: 4201, Gid: gid}
	member := syscall.Credential{Uid: 4202, Gid: 4202}
	for other := range uint32(100) { // more than fit into the first buffer
		member.Groups = append(member.Groups, gid-other)
	}
	stranger := syscall.Credential{Uid: 4203, Gid: 4203}
	const main = "user nobody; data DIR/data;"
	s := newUpgradeInstance(t, main)
	s.commandAs(member, "status", exitUnreachable, "only root")

	s.write("one", main+"\nviewer_group no-such-group;", "")
	for _, args := range [][]string{{"-t"}, {"-s", "reload"}} {
		if stderr, code := s.weir(args...); code != 1 || !strings.Contains(stderr, `"no-such-group" in the "viewer_group" directive in `+s.conf+":2") {
			t.Errorf("%s with an unknown group: %d, %s", args, code, stderr)
		}
	}
	writeFile(t, s.dir+"/private.conf", "")
	s.write("one", main+"viewer_group 4200; include private.conf;", "")
	s.signal("reload")
	s.commandAs(byPrimaryGroup, "cluster status", 0, "standalone")
	s.commandAs(stranger, "status", 1, `members of the group "4200"`)
	for _, line := range []string{"status", "upstream list", "cluster identity", "cert list"} {
		s.commandAs(member, line, 0, "")
	}
	for line, want := range map[string]string{
		"-s reload":                  "only to root",
		"-s stop":                    "sudo weir -s stop",
		"cluster token":              "only to root",
		"node drain":                 "only to root",
		"backup -":                   "needs the role admin",
		"cluster identity rotate":    "needs the role admin",
		"upstream add app 192.0.2.1": "needs the role operator",
	} {
		s.commandAs(member, line, 1, want)
	}
	s.commandAs(member, "status --socket "+s.dir+"/data/control.sock", exitUnreachable, "Permission denied")
	curl := exec.Command(program.Require(t, "curl"), "-s", "--unix-socket", s.dir+"/weir.control.sock", "http://weir/v2/backup")
	curl.SysProcAttr = &syscall.SysProcAttr{Credential: &member}
	if out, err := curl.Output(); !strings.Contains(string(out), "needs the role admin") {
		t.Errorf("curl: %v, %s", err, out)
	}

	if stderr, code := s.upgrade("--watch", "100ms"); code != 0 {
		t.Fatal(stderr)
	}
	old := s.servingPID()
	s.signalUpgrade(old)
	s.eventually("takeover", func() bool { return strings.Count(s.read(s.log), "this process stands by") == 2 })
	s.kill(s.servingPID(), syscall.SIGKILL)
	s.waitForLog("upgrade failed")
	if err := os.Chmod(s.dir+"/private.conf", 0o600); err != nil {
		t.Fatal(err)
	}
	if out := s.commandAs(member, "cluster status", 0, "standalone"); strings.Contains(out, "[warn]") {
		t.Errorf("with an unreadable include:\n%s", out)
	}

	if out := s.commandAs(member, "audit --outcome refused", 0, "uid 4202"); strings.Contains(out, "/process/config") {
		t.Errorf("the search for the socket was recorded as a refusal:\n%s", out)
	}

	s.write("one", main, "")
	s.signal("reload")
	s.commandAs(member, "status", exitUnreachable, "only root")
	s.commandAs(member, "status --socket "+s.dir+"/weir.control.sock", exitUnreachable, "only root")
}

func TestAuthorIsLoginUser(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	s := newInstance(t)
	s.write("one", "user nobody; data DIR/data;", "")
	s.start()
	for _, c := range []struct{ loginUID, want string }{{"1", "daemon"}, {"4200", "uid 4200"}, {"4294967295", "root"}} {
		script := `echo ` + c.loginUID + ` >/proc/self/loginuid || exit 77; SUDO_USER=forged exec "$@"`
		cmd := exec.Command("sh", "-c", script, "sh", testbuild.Weir(t), "-s", "reopen", "-c", s.conf)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() == 77 {
			program.SkipIfDenied(t, "set the login user", syscall.EPERM)
		}
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		s.waitForLog(`control socket command from user "` + c.want + `"`)
	}
}
