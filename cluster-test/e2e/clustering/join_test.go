package clustering

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// machine is an installation of weir that is set up with "weir cluster init" or "weir cluster join". Its own configuration
// responds with "welcome".
type machine struct {
	t                     *testing.T
	name, ip, dir, binary string
}

// startMachines starts standalone nodes n1, n2, and so on.
func startMachines(t *testing.T, count int) (list []*machine) {
	t.Helper()
	testtier.Slow(t)
	t.Parallel()
	subnet := loopback.ReserveSubnet(t)
	for i := range count {
		m := &machine{t: t, name: fmt.Sprint("n", i+1), ip: fmt.Sprint(subnet, i+1), dir: program.PublicTempDir(t), binary: testbuild.Weir(t)}
		m.write("weir.conf", "worker_processes 1; error_log error.log notice; pid weir.pid;\n"+
			"http { access_log off; server { listen "+m.ip+":8080; return 200 welcome; } }\n")
		t.Cleanup(func() {
			m.stop(syscall.SIGKILL)
			if t.Failed() {
				t.Log(m.name, process.LastLines(m.path("error.log"), 40))
			}
		})
		m.start()
		list = append(list, m)
	}
	return list
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

func (m *machine) read(name string) string {
	text, _ := os.ReadFile(m.path(name))
	return string(text)
}

func (m *machine) write(name, text string) {
	m.t.Helper()
	if err := os.WriteFile(m.path(name), []byte(text), 0o644); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) start() {
	m.t.Helper()
	p, err := process.Start(process.Options{Name: m.name, Program: m.binary, Args: []string{"-p", m.dir, "-c", "weir.conf"}, LogFile: m.path("output")})
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	m.awaitOutput("cluster status", "node:")
}

func (m *machine) stop(sig syscall.Signal) {
	if pid := harness.ReadPIDFile(m.path("weir.pid")); pid != 0 {
		if p, err := process.Adopt(m.name, m.path("output"), pid); err == nil {
			p.Stop(sig, harness.Timeout)
		}
		_ = os.Remove(m.path("weir.pid"))
	}
}

// restartWithoutData simulates the loss of the data directory.
func (m *machine) restartWithoutData() {
	m.t.Helper()
	m.stop(syscall.SIGKILL)
	if err := os.RemoveAll(m.path("data")); err != nil {
		m.t.Fatal(err)
	}
	m.start()
}

func (m *machine) command(line string) (output string, code int) {
	cmd := exec.CommandContext(m.t.Context(), m.binary, append(strings.Fields(line), "-p", m.dir, "-c", "weir.conf")...)
	cmd.Dir = m.dir
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

// run runs a weir command, and checks its exit code and that its output matches a regular expression.
func (m *machine) run(line string, wantCode int, want string) string {
	m.t.Helper()
	out, code := m.command(line)
	if code != wantCode || !regexp.MustCompile(want).MatchString(out) {
		m.t.Fatalf("%s: weir %.20s: want exit code %d and %q, got %d:\n%s", m.name, line, wantCode, want, code, out)
	}
	return out
}

func (m *machine) awaitOutput(line, want string) {
	m.t.Helper()
	if err := harness.WaitFor(m.t.Context(), func() error {
		if out, _ := m.command(line); !regexp.MustCompile(want).MatchString(out) {
			return errors.New(out)
		}
		return nil
	}); err != nil {
		m.t.Fatalf("%s: weir %s: want %q, got:\n%v", m.name, line, want, err)
	}
}

func (m *machine) setupOptions() string {
	return " --node-name " + m.name + " --listen " + m.ip + " --data data"
}

func (m *machine) init() { m.run("cluster init shop"+m.setupOptions(), 0, "created") }

// joinCommand returns the command that joins m to the cluster of member.
func (m *machine) joinCommand(member *machine) string {
	return m.joinWith(regexp.MustCompile(`weir1-\S+`).FindString(member.run("cluster token", 0, "weir1-")))
}

// checkResponse checks the body that clients get. "" stands for a closed port.
func (m *machine) checkResponse(want string) {
	m.t.Helper()
	var body []byte
	client := &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	if resp, err := client.Get("http://" + m.ip + ":8080/"); err == nil {
		body, _ = io.ReadAll(resp.Body)
		resp.Body.Close()
	}
	if string(body) != want {
		m.t.Errorf("%s responds with %q, want %q", m.name, body, want)
	}
}

func TestJoinWithSharedConfigThatNeedsFiles(t *testing.T) {
	nodes := startMachines(t, 3)
	first := nodes[0]
	first.init()
	www := t.TempDir()
	block := "shared_config { read " + www + "; }"
	first.write("weir.conf", strings.Replace(first.read("weir.conf"), "shared_config {}", block, 1))
	first.run("-s reload", 0, "")
	first.write("site.conf", fmt.Sprintf("http { access_log off; server { listen %d reuseport; root %s; } }", loopback.FreeAddr(t).Port(), www))
	first.run("config apply site.conf --now", 0, "")

	second := nodes[1]
	original := second.read("weir.conf")
	second.run(second.joinCommand(first), 1, "(?s)the join was undone.*not allowed.*read "+www+";.*--accept-shared-config")
	if second.read("weir.conf") != original {
		t.Error("the block was installed without consent")
	}

	// With a block that grants too little, the node is admitted and then cannot load the version.
	second.write("weir.conf", original+"shared_config {}\n")
	second.run(second.joinCommand(first), 1, "the join was undone.*not allowed")
	if members := first.run("cluster members", 0, "n1"); strings.Contains(members, "n2") {
		t.Errorf("a dead member remains:\n%s", members)
	}
	if left := second.read("cluster.secret") + second.read("data/node.json"); left != "" || second.read("weir.conf") != original+"shared_config {}\n" {
		t.Errorf("files remain:\n%s%s", left, second.read("weir.conf"))
	}
	second.checkResponse("welcome")

	second.write("weir.conf", original+block+"\n")
	second.run(second.joinCommand(first), 0, "^node n2 .* joined")
	second.run(second.joinCommand(first), 0, "^node n2 .* joined")

	third := nodes[2]
	third.run(third.joinCommand(first)+" --accept-shared-config", 0, "(?s)read +"+www+";.*joined")
	third.checkResponse("")
}

func TestJoinWithoutMemberBlockThatNoVersionNeeds(t *testing.T) {
	nodes := startMachines(t, 2)
	first, second := nodes[0], nodes[1]
	first.init()
	grant := "read " + t.TempDir() + ";"
	first.write("weir.conf", strings.Replace(first.read("weir.conf"), "shared_config {}", "shared_config { "+grant+" }", 1))
	first.run("-s reload", 0, "")

	out := second.run(second.joinCommand(first), 0, "node n2 .* joined")
	if !strings.Contains(out, "warning: a member's block was not installed") || !strings.Contains(out, grant) {
		t.Errorf("no warning names the block:\n%s", out)
	}
	if conf := second.read("weir.conf"); !strings.Contains(conf, "shared_config {}") {
		t.Errorf("the block was installed without consent:\n%s", conf)
	}
}

func TestJoinResumesAfterInterruption(t *testing.T) {
	nodes := startMachines(t, 2)
	first, second := nodes[0], nodes[1]
	first.init()
	// A command that cannot find the running weir leaves what an interrupted one does: the files, and no restart.
	second.run(second.joinCommand(first)+" --socket missing", 0, "is configured")
	second.run(second.joinCommand(first), 0, "joined")

	// A removed node joins again without an emptied data directory.
	second.stop(syscall.SIGTERM)
	first.run("cluster remove n2", 0, "")
	second.run(second.joinCommand(first), 0, "is configured")
	second.start()
	first.awaitOutput("cluster members", "n2 .* alive")
}

func TestJoiningNodeKeepsPortsClosedWithoutQuorum(t *testing.T) {
	nodes := startMachines(t, 3)
	first := nodes[0]
	second := nodes[1]
	third := nodes[2]
	first.init()
	second.run(second.joinCommand(first), 0, "joined")
	join := third.joinCommand(second)
	first.stop(syscall.SIGKILL)
	second.awaitOutput("cluster status", "quorum: +no")

	third.run(join, 4, "nothing was changed.*no quorum")
	third.checkResponse("welcome")
	third.stop(syscall.SIGTERM)
	third.run(join, 0, "is configured")
	third.start()
	awaitLog(third, "not accepting clients: the node is not a member")
	third.checkResponse("")

	// A member serves without a quorum.
	second.stop(syscall.SIGTERM)
	second.start()
	awaitPortsOpen(second)
	first.start()
	awaitPortsOpen(third)
}

func awaitLog(m *machine, want string) {
	m.t.Helper()
	if err := harness.WaitFor(m.t.Context(), func() error {
		if !strings.Contains(m.read("error.log"), want) {
			return errors.New("not logged: " + want)
		}
		return nil
	}); err != nil {
		m.t.Fatal(m.name, err)
	}
}

func awaitPortsOpen(m *machine) {
	m.t.Helper()
	if err := harness.WaitFor(m.t.Context(), func() error { return harness.ProbeTCP(m.ip + ":8080") }); err != nil {
		m.t.Fatal(m.name, err)
	}
}

// startThreeVoters forms a cluster that keeps its quorum without the first node, whose cluster block is passed through edit.
func startThreeVoters(t *testing.T, edit func(conf string) string) []*machine {
	nodes := startMachines(t, 3)
	nodes[0].init()
	nodes[0].write("weir.conf", edit(nodes[0].read("weir.conf")))
	for _, m := range nodes[1:] {
		m.run(m.joinCommand(nodes[0]), 0, "joined")
	}
	nodes[0].awaitOutput("cluster status", "yes, 3 voters")
	return nodes
}

func TestInitNodeRejoinsAfterLosingItsData(t *testing.T) {
	nodes := startThreeVoters(t, func(conf string) string { return conf })
	first := nodes[0]
	first.restartWithoutData()
	awaitLog(first, "not accepting clients: ")
	first.run("cluster status", 0, `(?s)weir cluster remove.*not formed yet`)
	first.checkResponse("")

	nodes[1].awaitOutput("cluster remove n1", "removed")
	first.run(first.joinCommand(nodes[1]), 0, "joined")
	first.run("cluster members", 0, "(?s)n1 .*n2 .*n3 ")
}

// The package is upgraded, but the running process is older than the command.
func TestInitWithOlderRunningProcess(t *testing.T) {
	m := startMachines(t, 1)[0]
	current := m.binary
	m.stop(syscall.SIGTERM)
	m.binary = testbuild.LastReleaseWeir(t)
	m.start()
	m.binary = current
	m.init()
	m.awaitOutput("cluster members", `n1 .*leader`)
	m.checkResponse("welcome")
}

// The cluster block of the first node need not have "join".
func TestNodeWithoutJoinBootstrapsOnce(t *testing.T) {
	nodes := startThreeVoters(t, func(conf string) string { return regexp.MustCompile(` +join .*\n`).ReplaceAllString(conf, "") })
	first := nodes[0]
	first.run("upgrade --watch 1s", 0, "")
	members := first.read("data.members")

	// Without the members file, the node learns of its cluster from the other nodes.
	if err := os.Remove(first.path("data.members")); err != nil {
		t.Fatal(err)
	}
	first.restartWithoutData()
	awaitLog(first, "not accepting clients: ")
	first.run("cluster status", 0, `(?s)weir cluster remove.*not formed yet`)

	// With it, they may be down.
	first.write("data.members", members)
	for _, m := range nodes[1:] {
		m.stop(syscall.SIGTERM)
	}
	first.restartWithoutData()
	awaitLog(first, "this node was a member of a cluster and has lost its data")
	first.checkResponse("")
	for _, m := range nodes[1:] {
		m.start()
	}
	nodes[1].awaitOutput("cluster remove n1", "removed")
	awaitPortsOpen(first)
	first.run("cluster members", 0, "(?s)n1 .*n2 .*n3 ")
}
