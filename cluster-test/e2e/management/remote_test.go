package management

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
)

// laptop runs commands against the TLS ports of a cluster on loopback. It has no configuration of a node.
type laptop struct {
	*harness.Cluster
	dir     string
	servers []string // of each node
	env     []string
	edits   int
}

func (l *laptop) command(args string) *exec.Cmd {
	cmd := exec.CommandContext(l.T.Context(), l.Binary, strings.Fields(args)...)
	cmd.Dir = l.dir
	cmd.Env = l.env
	return cmd
}

// with returns a laptop with further environment variables.
func (l *laptop) with(env ...string) *laptop {
	other := *l
	other.env = append(append([]string{}, l.env...), env...)
	return &other
}

// expect runs a command, and checks its exit code and that its output contains want.
func (l *laptop) expect(code int, args, want string) string {
	l.T.Helper()
	cmd := l.command(args)
	out, _ := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		l.T.Errorf("weir %s: exit code %d, want %d and %q:\n%s", args, cmd.ProcessState.ExitCode(), code, want, out)
	}
	return string(out)
}

// editSite writes a new version of site.conf. Each node includes its own listen directive.
func (l *laptop) editSite() {
	l.edits++
	writeTestFile(l.T, filepath.Join(l.dir, "site.conf"), fmt.Sprintf(`http { access_log off;
		upstream app { zone app 64k; server 127.0.0.1:9; } upstream next { zone next 64k; server 127.0.0.1:10; }
		keyval_zone zone=flags:64k sync; keyval $arg_flag $flag zone=flags;
		server {
			include @local/listen.conf;
			location / { return 200 %d; }
			location /tokens/ { api tokens=on; }
			location /write/ { api write=on; }
			location /read/ { api; }
			location /denied/ { deny all; api; }
		} }`, l.edits))
}

func (l *laptop) createToken(name, role string) string {
	token, _, _ := strings.Cut(l.Nodes[0].CLI("token", "create", name, "--role", role), "\n")
	return token
}

func startLaptop(t *testing.T) *laptop {
	l := &laptop{Cluster: harness.NewCluster(t, 3), dir: t.TempDir()}
	for _, n := range l.Nodes {
		address := l.Address(nil, 1)
		l.servers = append(l.servers, "https://"+address)
		n.MainConf = fmt.Sprintf("shared_config { local %s; } api_listen %s;", n.Path("local"), address)
		harness.WriteTree(t, n.Path("local"), map[string]string{"listen.conf": "listen " + n.Addr + ";"})
	}
	l.Configure("server { listen LISTEN; }")
	l.Start()
	l.env = []string{
		"WEIR_SERVER=" + strings.Join(l.servers, ","),
		"WEIR_TOKEN=" + l.createToken("laptop", "admin"),
		"WEIR_PIN=" + strings.TrimSpace(l.Nodes[0].CLI("cluster", "identity")),
	}
	l.editSite()
	l.expect(0, "config apply --now site.conf", "version 1 is active")
	return l
}

func TestRemoteCommands(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	l := startLaptop(t)
	first := l.Nodes[0]
	writeTestFile(t, filepath.Join(l.dir, "ca.pem"), l.expect(0, "cluster identity --pem", "BEGIN CERTIFICATE"))
	l.expect(0, "cluster members --ca-file ca.pem", first.Name+" *")
	l.with("WEIR_PIN=").expect(3, "status", strings.Join(l.servers, ", ")+": the server's certificate is signed by an unknown authority")
	l.expect(3, "config status --server "+l.servers[0]+"/wrong", "has no endpoint")
	l.with("WEIR_TOKEN=").expect(1, "status", "--token-file")

	viewer := l.with("WEIR_TOKEN=" + l.createToken("viewer", "viewer"))
	for _, server := range []string{l.servers[0], "http://" + first.Addr + "/tokens"} {
		viewer := viewer.with("WEIR_SERVER=" + server)
		for _, args := range []string{
			"top", "requests", "config status", "config history", "upstream list", "upstream history", "cert list", "release status",
			"cluster status", "cluster members", "cluster identity", "audit", "config version",
		} {
			viewer.expect(0, args, "")
		}
		viewer.expect(0, "completion words upstream list n", "next")
		viewer.expect(1, "config show", "needs the role admin")
		viewer.expect(1, "config apply missing.conf", "needs the role admin")
		owner := l.with("WEIR_SERVER=" + server)
		l.editSite()
		owner.expect(0, "config diff site.conf", "+++ site.conf")
		owner.expect(0, "config apply --now site.conf", "is active")
		owner.expect(0, "explain http://"+first.Addr+"/", "location: /")
		owner.expect(0, "backup state.backup", "saved")
		owner.expect(0, "restore state.backup", "restored")
	}

	at := func(location string) *laptop { return l.with("WEIR_TOKEN=", "WEIR_SERVER=http://"+first.Addr+location) }
	l.editSite()
	at("/write").expect(1, "config apply --now site.conf", `add "tokens=on"`)
	withToken := at("/write").with("WEIR_TOKEN=" + l.createToken("deploy", "admin"))
	withToken.expect(0, "config apply --dry-run site.conf", "the configuration is valid")
	withToken.expect(0, "config apply --now site.conf", "is active")
	at("/write").expect(0, "upstream drain app 127.0.0.1:9", "set to drain")
	at("/read").expect(0, "upstream list", "drain")
	at("/read").expect(1, "upstream up app 127.0.0.1:9", `add "write=on"`)
	at("/read").expect(1, "status", `add "tokens=on"`)
	at("/denied").expect(1, "status", "access rule")
	at("/").expect(3, "status", "not from weir's API")

	example := strings.NewReplacer(
		"https://lb1:7948,https://lb2:7948,https://lb3:7948", strings.Join(l.servers, ","),
		"sha256:HEX", strings.TrimSpace(first.CLI("cluster", "identity")),
		"10.0.0.2:8080", "127.0.0.1:9",
	).Replace(harness.CodeBlocks(t, "docs/guides/remote-commands.md", "## Run commands remotely")[0].Text)
	writeTestFile(t, filepath.Join(l.dir, "ci.token"), l.createToken("ci", "operator")+"\n")
	at("/write").expect(0, "upstream up app 127.0.0.1:9", "")
	shell := exec.CommandContext(t.Context(), "sh", "-ec", `weir() { "$0" "$@"; }; `+example, l.Binary)
	shell.Dir = l.dir
	if out, err := shell.CombinedOutput(); err != nil || !strings.Contains(string(out), "new disk") {
		t.Errorf("the guide's example: %v: %s", err, out)
	}

	proxy := startTunnelTo(t, strings.TrimPrefix(l.servers[1], "https://"))
	l.with("HTTPS_PROXY="+proxy).expect(0, "cluster members --server https://lb.invalid", l.Nodes[1].Name+" *")
}

// startTunnelTo returns the URL of an HTTP proxy that connects every client to one address.
func startTunnelTo(t *testing.T, address string) string {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Header.Get("Authorization") != "" {
			t.Errorf("the proxy got %s with %q", r.Method, r.Header)
		}
		client, _, _ := http.NewResponseController(w).Hijack()
		defer client.Close()
		server, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			_, _ = io.Copy(server, client)
		}()
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		_, _ = io.Copy(client, server)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// startLosingResponses returns the URL of a proxy that passes each write to a server, but not the response.
func startLosingResponses(t *testing.T, server string, lost *atomic.Int32) string {
	target, _ := url.Parse(server)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(admin.HeaderRequestID) == "" {
			forward.ServeHTTP(w, r)
			return
		}
		forward.ServeHTTP(httptest.NewRecorder(), r)
		lost.Add(1)
		w.WriteHeader(http.StatusBadGateway)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// TestRemoteWritesTakeEffectOnce loses the response to each write, which must succeed on another node. After a later change, the
// write is repeated on a third node, and must not undo that change.
func TestRemoteWritesTakeEffectOnce(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	l := startLaptop(t)
	var lost atomic.Int32
	lossy := l.with("WEIR_SERVER=" + startLosingResponses(t, l.servers[0], &lost) + "," + l.servers[1])
	last := l.with("WEIR_SERVER=" + l.servers[2])
	check := func(write, later, read string) {
		t.Helper()
		write += " --request " + admin.NewRequestID()
		for lost.Store(0); lost.Load() == 0 && !t.Failed(); { // on a busy machine, the second server may respond first
			lossy.expect(0, write, "")
		}
		if later != "" {
			l.expect(0, later, "")
		}
		before := last.expect(0, read+" --linearizable", "")
		last.expect(0, write, "")
		last.expect(0, read+" --linearizable", before)
	}
	check("upstream add app 127.0.0.1:11", "upstream down app 127.0.0.1:11", "upstream history")
	check("upstream set app 127.0.0.1:11 weight=2", "upstream set app 127.0.0.1:11 weight=3", "upstream history")
	check("upstream remove app 127.0.0.1:11", "upstream add app 127.0.0.1:11", "upstream history")
	check("upstream reset app", "upstream add app 127.0.0.1:12", "upstream history")
	check("keyval set flags a 1", "keyval set flags a 2", "keyval history")
	check("keyval delete flags a", "keyval set flags a 3", "keyval history")
	check("release start app --to next", "release abort app", "release status")
	one := newTestCertificate(t, "one.example")
	two := newTestCertificate(t, "two.example")
	check("cert add site "+one.chainFile+" "+one.keyFile, "cert add site "+two.chainFile+" "+two.keyFile, "cert list")
	check("cert remove site", "cert add site "+one.chainFile+" "+one.keyFile, "cert list")
	writeTestFile(t, filepath.Join(l.dir, "value"), "a secret value")
	check("secret set key --file value", "secret remove key", "secret list")
	l.expect(0, "secret set key --file value", "")
	check("secret remove key", "secret set key --file value", "secret list")
	l.expect(0, "token create ci --role viewer", "")
	check("token revoke ci", "token create ci --role viewer", "token list")
	l.editSite()
	check("config apply --now site.conf", "config rollback 1", "config history")
	check("config rollback 2", "config rollback 1", "config history")
	l.expect(0, "backup state.backup", "")
	check("restore state.backup", "keyval set flags a 4", "keyval list")

	before := l.Leader()
	transfer := "cluster transfer --request " + admin.NewRequestID()
	l.expect(0, transfer, "transferred")
	l.Await("a new leader", func() error {
		if l.Leader() == before {
			return fmt.Errorf("%s still leads", before.Name)
		}
		return nil
	})
	last.expect(0, transfer, "transferred to node "+l.Leader().Name)
}

func TestRemoteCommandsSurviveNodeFailure(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	l := startLaptop(t)
	first := l.Nodes[0]
	first.Freeze()
	l.expect(0, "keyval set flags a 1 --wait 30s", "no response in time")
	first.Thaw()
	l.AwaitFormed()

	l.editSite()
	apply := l.command("config apply --watch 2s --skip-impaired site.conf")
	var stderr strings.Builder
	apply.Stderr = &stderr
	progress, _ := apply.StdoutPipe()
	if err := apply.Start(); err != nil {
		t.Fatal(err)
	}
	var lastLine string
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		lastLine = lines.Text()
		if strings.Contains(lastLine, "watching it") && first.Running.Load() {
			first.Kill()
		}
	}
	_ = apply.Wait() // the rollout may also be rolled back, if the node was its canary
	if code := apply.ProcessState.ExitCode(); code > 1 || !strings.Contains(lastLine+stderr.String(), "version 2 ") {
		t.Errorf("exit code %d: %s\n%s", code, lastLine, stderr.String())
	}
}
