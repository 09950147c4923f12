package packaging

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// debianRoot is the minimal Debian system that `make debian-root` downloads.
const debianRoot = "/var/tmp/weir-debian-root"

// packagesGuideCommands returns the first commands under a heading of the guide to the repositories.
func packagesGuideCommands(t *testing.T, heading string) string {
	t.Helper()
	return "set -e\n" + harness.CodeBlocks(t, "docs/guides/packages.md", heading)[0].Text
}

// newKeyring returns the environment for an empty keyring whose keys have a passphrase, set up as in the release workflow.
func newKeyring(t *testing.T) []string {
	t.Helper()
	home := t.TempDir()
	harness.WriteTree(t, home, map[string]string{
		"gpg.conf":   "batch\npinentry-mode loopback\npassphrase-file " + home + "/passphrase\n",
		"passphrase": "only for this test\n",
	})
	env := append(os.Environ(), "GNUPGHOME="+home)
	t.Cleanup(func() { mustRunScript(t, home, env, "gpgconf --kill gpg-agent") })
	return env
}

func runScript(dir string, env []string, script string) (string, error) {
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir = dir
	cmd.Env = env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func mustRunScript(t *testing.T, dir string, env []string, script string) string {
	t.Helper()
	out, err := runScript(dir, env, script)
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// distEnv returns the variable with which `make dist` writes to dir, and reuses the packages of the other tests.
func distEnv(t *testing.T, dir string) string {
	t.Helper()
	built := filepath.Dir(harness.PackageOf(t, ".deb"))
	return fmt.Sprintf("PACKAGES=-reuse -out %s -version %s -arch %s -dist %s", built, harness.PackageVersion, runtime.GOARCH, dir)
}

// repositoryServer serves a distribution, and can corrupt its files on the way.
type repositoryServer struct {
	url   string
	state atomic.Pointer[repositoryState]
}

type repositoryState struct {
	dir      string
	tampered string // suffix of the files to corrupt, or empty
}

func startRepositoryServer(t *testing.T, host *network.Host) *repositoryServer {
	t.Helper()
	l, err := host.Listen("tcp", ":80")
	if err != nil {
		t.Fatal(err)
	}
	s := &repositoryServer{url: "http://" + host.Addr.String()}
	server := http.Server{Handler: s}
	go server.Serve(l) //nolint:errcheck // it ends with the test
	t.Cleanup(func() { server.Close() })
	return s
}

func (s *repositoryServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	state := s.state.Load()
	content, err := os.ReadFile(filepath.Join(state.dir, r.URL.Path))
	if err != nil {
		http.NotFound(w, r)
		return
	}
	if state.tampered != "" && strings.HasSuffix(r.URL.Path, state.tampered) {
		content = tamper(content)
	}
	w.Header().Set("Content-Length", fmt.Sprint(len(content)))
	w.Write(content)
}

// tamper changes a letter of a package or of repository metadata. The size and the syntax stay the same.
func tamper(content []byte) []byte {
	return bytes.Replace(content, []byte("ma"), []byte("mb"), 1)
}

// guideCommands returns the commands of a section of the guide, with this server's address.
func (s *repositoryServer) guideCommands(t *testing.T, heading string) string {
	t.Helper()
	return strings.ReplaceAll(packagesGuideCommands(t, heading), "https://packages.example.com/weir", s.url)
}

// expectRefusal runs an installation that must fail with the given message.
func expectRefusal(t *testing.T, m *network.Machine, script, message string) {
	t.Helper()
	if out, err := m.Shell(script).CombinedOutput(); err == nil || !strings.Contains(string(out), message) {
		t.Errorf("got %v, want a failure with %q:\n%s", err, message, out)
	}
	m.Run("test ! -e /usr/sbin/weir")
}

// expectWelcomePage checks that the installed service is running.
func expectWelcomePage(t *testing.T, m *network.Machine) {
	t.Helper()
	if page := m.Run("systemctl -q is-active weir && weir status && curl -fsS http://127.0.0.1/"); !strings.Contains(page, "weir works") {
		t.Errorf("the first page: %s", page)
	}
}

// TestDist follows docs/guides/packages.md: it runs `make dist` with and without a key, and installs weir from the results.
func TestDist(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	for _, name := range []string{"make", "apt-ftparchive", "createrepo_c", "gpg", "rpmsign"} {
		program.Require(t, name)
	}
	checkout := t.TempDir() // machines see it as /weir
	unsigned := filepath.Join(checkout, "bin/dist")
	signed := filepath.Join(checkout, "signed")
	keyring := newKeyring(t)
	mustRunScript(t, harness.RepoRoot, append(keyring, distEnv(t, signed)), packagesGuideCommands(t, "## Sign the repositories"))

	// An unsigned build must leave nothing of the signed one that it replaces, and a failed build must change nothing.
	mustRunScript(t, checkout, nil, "chmod 755 . && mkdir bin && cp -r signed bin/dist")
	env := append(keyring, distEnv(t, unsigned))
	progress := mustRunScript(t, harness.RepoRoot, env, "make dist")
	if err := harness.ContainsAll(progress, "writing the apt repository", "writing the yum repository", "unsigned"); err != nil {
		t.Error(err)
	}
	out, err := runScript(harness.RepoRoot, env, "make dist SIGNING_KEY=unknown@example.com")
	if err == nil || !strings.Contains(out, `gpg has no secret key "unknown@example.com"`) {
		t.Errorf("with an unknown key: %v: %s", err, out)
	}
	left := mustRunScript(t, unsigned, nil, "sha256sum --check --quiet SHA256SUMS && find -name '*.asc' -o -name '*.gpg' -o -name InRelease")
	if left != "" {
		t.Errorf("signatures in an unsigned build: %s", left)
	}

	t.Run("downloads", func(t *testing.T) { testDownloads(t, signed) })
	t.Run("apt", func(t *testing.T) { testApt(t, checkout, signed, unsigned) })
	t.Run("dnf", func(t *testing.T) { testDnf(t, signed, unsigned) })
}

func testDownloads(t *testing.T, signed string) {
	keyring := newKeyring(t)
	out := mustRunScript(t, signed, keyring, packagesGuideCommands(t, "## Verify a download"))
	if err := harness.ContainsAll(out, ".tar.gz: OK", ".deb: OK", ".rpm: OK", ".image.tar: OK", ".cdx.json: OK"); err != nil {
		t.Error(err)
	}
	mustRunScript(t, signed, keyring, "gpg --verify apt/dists/stable/Release.gpg apt/dists/stable/Release") // apt prefers InRelease
	archive := harness.OnlyFile(t, signed, ".tar.gz")
	out = mustRunScript(t, t.TempDir(), nil, "tar -xzf "+archive+" && cd weir_* && ./weir version && ls LICENSE copyright conf/proxy_params docs/guides")
	if !strings.Contains(out, "weir version: weir/") {
		t.Errorf("the binary of the archive: %s", out)
	}
}

// testApt installs weir on a Debian system that has only apt, systemd, sudo and curl.
func testApt(t *testing.T, checkout, signed, unsigned string) {
	program.Require(t, debianRoot+"/usr/bin/apt") // make debian-root
	n := network.New(t, "10.88.21.0/24")
	server := startRepositoryServer(t, n.Host("packages", "10.88.21.2"))
	m := n.MachineFrom(debianRoot, "web", "10.88.21.1", checkout)
	m.Run(": >/etc/apt/sources.list") // Debian's servers are out of reach
	install := "rm -rf /var/lib/apt/lists/*\n" + server.guideCommands(t, "## Install with apt")

	server.state.Store(&repositoryState{dir: signed, tampered: ".deb"})
	expectRefusal(t, m, install, "Hash Sum mismatch")
	server.state.Store(&repositoryState{dir: signed, tampered: "InRelease"})
	expectRefusal(t, m, install, "BADSIG")
	server.state.Store(&repositoryState{dir: unsigned})
	expectRefusal(t, m, "rm -rf /var/lib/apt/lists/*; apt update", "is not signed")

	server.state.Store(&repositoryState{dir: signed})
	if out := m.Run(install); strings.Contains(out, "\nW: ") {
		t.Errorf("apt printed a warning:\n%s", out)
	}
	expectWelcomePage(t, m)

	m.Run("runuser -u nobody -- env PATH=/usr/bin:/bin weir version")
	m.Run("apt-get -y purge weir && apt-get clean && rm /etc/apt/keyrings/weir.asc && test ! -e /usr/sbin/weir")
	m.Run("cd /weir\n" + packagesGuideCommands(t, "## Install from the checkout"))
	expectWelcomePage(t, m)
}

// baseSystemSpec describes a package that tells RPM's empty database about programs that the machine has from Debian.
const baseSystemSpec = `Name: base
Version: 1
Release: 1
Summary: base
License: none
BuildArch: noarch
Provides: /bin/sh /usr/sbin/groupadd /usr/sbin/useradd
%description
%files
`

// testDnf installs weir with Debian's build of dnf.
func testDnf(t *testing.T, signed, unsigned string) {
	for _, name := range []string{"dnf", "rpmbuild", "sudo", "curl"} {
		program.Require(t, name)
	}
	n := network.New(t, "10.88.22.0/24")
	server := startRepositoryServer(t, n.Host("packages", "10.88.22.2"))
	m := n.Machine("web", "10.88.22.1", harness.RepoRoot)
	harness.WriteTree(t, m.Path("/"), map[string]string{"root/base.spec": baseSystemSpec, "etc/dnf/dnf.conf": "[main]\nassumeyes=1\nretries=1\n"})
	m.Run("mkdir -p /etc/yum.repos.d && rpmbuild -bb base.spec && rpm -i --force-debian rpmbuild/RPMS/noarch/base-*.rpm")
	install := "rm -rf /var/cache/dnf\n" + server.guideCommands(t, "## Install with dnf")

	server.state.Store(&repositoryState{dir: unsigned})
	expectRefusal(t, m, install, "repomd.xml.asc")
	m.Run(strings.ReplaceAll(install, "gpgcheck=1", "gpgcheck=0"))
	expectWelcomePage(t, m)
	m.Run("dnf remove weir && ! systemctl -q is-active weir")

	server.state.Store(&repositoryState{dir: signed, tampered: ".rpm"})
	expectRefusal(t, m, install, "checksum doesn't match")
	server.state.Store(&repositoryState{dir: signed, tampered: "repomd.xml"})
	expectRefusal(t, m, install, "Bad GPG signature")
	server.state.Store(&repositoryState{dir: signed})
	m.Run(install)
	expectWelcomePage(t, m)
}
