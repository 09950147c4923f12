package clustering

import (
	"encoding/base64"
	"encoding/hex"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// singleUseToken creates a token on m. The command prints nothing else.
func (m *machine) singleUseToken(lifetime string) string {
	m.t.Helper()
	return strings.TrimSpace(m.run("cluster token --expires "+lifetime, 0, `^weir2-\S+\n$`))
}

func (m *machine) joinWith(token string) string { return "cluster join " + token + m.setupOptions() }

func TestSingleUseJoinToken(t *testing.T) {
	nodes := startMachines(t, 4)
	first, second := nodes[0], nodes[1]
	first.run("cluster token --expires 1h", 1, "not part of a cluster")
	first.init()
	first.run("cluster token --expires 8d", 1, "7 days")
	expiring := first.singleUseToken("1s")
	token := first.singleUseToken("1h")
	secret, _ := hex.DecodeString(regexp.MustCompile(`[0-9a-f]{64}`).FindString(first.read("cluster.secret")))
	if content, _ := base64.RawURLEncoding.DecodeString(token[len("weir2-"):]); strings.Contains(string(content), base64.StdEncoding.EncodeToString(secret)) {
		t.Fatal("the token contains the cluster secret")
	}
	first.run("backup open.backup", 0, "")

	second.run(second.joinWith(token)+" --node-name n1", 1, `already has a node named "n1"`)
	second.run(second.joinWith(token), 0, "joined")
	second.run(second.joinWith(token), 0, "joined")
	first.run("restore open.backup", 0, "")
	nodes[2].run(nodes[2].joinWith(token), 1, `already used by node "n2" from `+second.ip)
	first.awaitOutput("cluster token list", `(?s) expired .* used .* n2 +`+second.ip)
	nodes[2].run(nodes[2].joinWith(expiring), 1, "the join token expired at")

	revoked := second.singleUseToken("1h")
	first.run("cluster token revoke "+revoked, 0, `^join token \w{16} revoked`)
	nodes[2].run(nodes[2].joinWith(revoked), 1, "was revoked")

	contested := second.singleUseToken("1h")
	var joins sync.WaitGroup
	outputs := make([]string, 2)
	for i, m := range nodes[2:] {
		joins.Go(func() { outputs[i], _ = m.command(m.joinWith(contested)) })
	}
	joins.Wait()
	if all := strings.Join(outputs, ""); strings.Count(all, "joined cluster") != 1 || !strings.Contains(all, "already used") {
		t.Fatalf("two machines with one token:\n%s", all)
	}

	// A removed node cannot return with the token that it has used.
	second.stop(syscall.SIGTERM)
	first.awaitOutput("cluster remove n2", "removed")
	second.run(second.joinWith(token), 1, "already used")
	second.run(second.joinWith(first.singleUseToken("1h")), 0, "is configured")

	// A rotation ends the open tokens, and a new token yields the new secret.
	loser := nodes[2+slices.IndexFunc(outputs, func(output string) bool { return strings.Contains(output, "already used") })]
	outdated := first.singleUseToken("1h")
	first.run("cluster keys rotate secret", 0, "")
	first.awaitOutput("cluster token list", "invalidated")
	loser.awaitOutput(loser.joinWith(outdated), "secret was rotated")
	loser.run(loser.joinWith(first.singleUseToken("1h")), 0, "joined")

	first.run("cluster token", 0, "--expires")
	first.awaitOutput("audit --action cluster_secret.export", "succeeded")
	redeemedBy := `\S+ \(join token \w{16}\) .*`
	first.awaitOutput("audit --action join_token.redeem", redeemedBy+second.ip+".* n2 +succeeded")
	first.awaitOutput("audit --action join_token.redeem", redeemedBy+nodes[2].ip+".* n3 +refused")
	first.stop(syscall.SIGTERM)
	first.run("cluster token", 0, "weir1-")
}

func TestJoinTokenFromAPIPort(t *testing.T) {
	nodes := startMachines(t, 2)
	first, second := nodes[0], nodes[1]
	first.write("weir.conf", first.read("weir.conf")+"data data; api_listen "+first.ip+";\n")
	first.run("cluster init shop --node-name n1 --listen "+first.ip, 0, "created")
	first.write("admin.token", regexp.MustCompile(`weir_\S+`).FindString(first.run("token create ci --role admin", 0, "weir_")))
	pin := regexp.MustCompile(`sha256:\w+`).FindString(first.run("cluster identity", 0, "sha256:"))
	remote := func(server *machine, line string) string {
		options := []string{"--server", "https://" + server.ip + ":7948", "--pin", pin, "--token-file", first.path("admin.token")}
		out, _ := exec.CommandContext(t.Context(), first.binary, append(strings.Fields(line), options...)...).CombinedOutput()
		return string(out)
	}
	if got := remote(first, "cluster token"); !strings.Contains(got, "only on a node") {
		t.Errorf("without --expires: got %s", got)
	}
	second.run(second.joinWith(remote(first, "cluster token --expires 1h")), 0, "joined")
	if got := remote(second, "cluster token list"); !regexp.MustCompile(` used .* n2 `).MatchString(got) {
		t.Errorf("the API port of the new node: got %s", got)
	}
	second.awaitOutput("audit --action join_token.redeem", `ci \(join token`)
}

// stopRaft restarts a member with a file that keeps it out of Raft.
func (m *machine) stopRaft() {
	m.t.Helper()
	m.stop(syscall.SIGTERM)
	m.write("data/recover.json", `{"version":99}`)
	m.start()
	m.awaitOutput("cluster status", "raft: +stopped.*recover.json")
}

func TestSingleUseJoinSkipsFaultyMembers(t *testing.T) {
	nodes := startMachines(t, 4)
	leader := nodes[0]
	inviter := nodes[1]
	leader.init()
	inviter.run(inviter.joinWith(leader.singleUseToken("1h")), 0, "joined")
	joiners := nodes[2:]
	var commands []string
	for _, m := range joiners {
		m.stop(syscall.SIGTERM)
		commands = append(commands, m.joinWith(inviter.singleUseToken("1h")))
	}

	signalInviter := func(sig syscall.Signal) {
		if err := syscall.Kill(harness.ReadPIDFile(inviter.path("weir.pid")), sig); err != nil {
			t.Fatal(err)
		}
	}
	signalInviter(syscall.SIGSTOP)
	joiners[0].run(commands[0], 0, "is configured")

	leader.stop(syscall.SIGKILL)
	signalInviter(syscall.SIGCONT)
	joiners[1].run(commands[1], 4, "no member that responds has a quorum")
	leader.start()

	leader.awaitOutput("cluster token list", "(?s) used .* used ") // it has applied its log again; its saved state may show the first
	inviter.stop(syscall.SIGKILL)
	leader.stopRaft()
	joiners[1].run(commands[1], 1, "Raft is not running")
	leader.stop(syscall.SIGTERM)
	if err := os.Remove(leader.path("data/recover.json")); err != nil {
		t.Fatal(err)
	}
	leader.start()
	inviter.start()
	joiners[1].awaitOutput(commands[1], "is configured")
}

func TestNodeWithoutRaftListsRolesAsUnknown(t *testing.T) {
	nodes := startMachines(t, 2)
	nodes[0].init()
	nodes[1].run(nodes[1].joinCommand(nodes[0]), 0, "joined")
	nodes[1].stopRaft()
	nodes[1].run("cluster members", 0, `(?s)n1 .* unknown .*n2 .* unknown `)
}
