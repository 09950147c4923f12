package packaging

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestDebianPackage runs the package lifecycle under a real systemd: install, reload, upgrade from the last release,
// remove and purge.
func TestDebianPackage(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	program.Require(t, "dpkg")
	program.Require(t, "curl")
	program.Require(t, "logrotate")
	earlier := t.TempDir()
	if err := testbuild.ExtractTar(bytes.NewReader(program.GitArchive(t, harness.RepoRoot, testbuild.LastRelease)), earlier); err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(earlier, "out")
	err := harness.MakePackages(t, earlier, out, "-kind", "deb", "-version", "1.2~2", "-program", testbuild.LastReleaseWeir(t))
	if err != nil {
		t.Fatal(err)
	}
	former := harness.OnlyFile(t, out, ".deb")
	present := harness.PackageOf(t, ".deb")
	m := network.New(t, "10.88.1.0/24").Machine("shop", "10.88.1.1", harness.RepoRoot)
	install := func(file string) string {
		t.Helper()
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(m.Path("/root/weir.deb"), text, 0o644); err != nil {
			t.Fatal(err)
		}
		return m.Run("rm -f /usr/sbin/policy-rc.d; DEBIAN_FRONTEND=noninteractive dpkg -i /root/weir.deb 2>&1")
	}

	other, err := m.Listen("tcp", "0.0.0.0:80")
	if err != nil {
		t.Fatal(err)
	}
	if output := install(former); !strings.Contains(output, "weir: not started") {
		t.Errorf("installing with port 80 in use: %s", output)
	}
	m.Run("! systemctl -q is-active weir && ! systemctl -q is-enabled weir && dpkg -P weir && test ! -e /etc/weir")
	other.Close()

	install(former)
	m.Run("systemctl -q is-active weir && systemctl -q is-enabled weir")
	if page := m.Run("curl -sS http://127.0.0.1/"); !strings.Contains(page, "weir works") {
		t.Errorf("the first page: %s", page)
	}
	m.Run(`echo "<p>mine</p>" >/srv/index.html && sed -i "s,/usr/share/weir/html,/srv," /etc/weir/weir.conf && systemctl reload weir`)
	if page := m.Run("curl -sS http://127.0.0.1/"); page != "<p>mine</p>" {
		t.Errorf("after a reload: %s", page)
	}
	m.Run(`cp /etc/weir/weir.conf /root && echo nonsense >>/etc/weir/weir.conf && ! systemctl reload weir && cp /root/weir.conf /etc/weir`)

	m.Run(`echo "# mine" >/root/proxy_params && ln -sf /root/proxy_params /etc/weir`) // as after a switch from nginx

	m.Run(`(until [ -e /stop ]; do curl -fsS http://127.0.0.1/ >/dev/null || echo failed; done) >/lost 2>&1 &`)
	install(present)
	if lost := m.Run("touch /stop; cat /lost"); lost != "" {
		t.Errorf("clients noticed the upgrade: %s", lost)
	}
	if page := m.Run("curl -sS http://127.0.0.1/"); page != "<p>mine</p>" {
		t.Errorf("after the upgrade: %s", page)
	}
	m.Run(`cd /etc/weir && ls fastcgi.conf fastcgi_params scgi_params uwsgi_params && test -L proxy_params && test "$(cat proxy_params)" = "# mine"`)
	m.Run(`! readlink /proc/$(cat /run/weir.pid)/exe | grep -q deleted && systemctl show -p MainPID ` +
		`weir | grep -qx MainPID=$(cat /run/weir.pid) && systemctl reload weir && weir status`)
	m.Run(`grep -q "The Prometheus Authors" /usr/share/doc/weir/copyright`) // from a library's NOTICE; its license names no author
	m.Run(`logrotate -f /etc/logrotate.d/weir && test -s /var/log/weir/access.log.1 && test ! -s /var/log/weir/access.log`)
	m.Run(`curl -fsS http://127.0.0.1/ && test "$(stat -c %a /var/log/weir/access.log)" = 640`)

	m.Run("dpkg -r weir && ! systemctl -q is-active weir && test -e /etc/weir/weir.conf && test -e /var/log/weir/access.log.1")
	m.Run("dpkg -P weir && test ! -e /etc/weir && test ! -e /var/log/weir && test ! -e /var/lib/weir && test ! -e /etc/logrotate.d/weir")
	m.Run("! systemctl cat weir && ! ls /etc/systemd/system/*/weir.service")
}

// TestRPM inspects the package with rpm. No RPM-based system is available to install it on.
func TestRPM(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	rpm := program.Require(t, "rpm")
	file := harness.PackageOf(t, ".rpm")
	for query, want := range map[string]string{
		"--queryformat=%{NAME} %{VERSION} %{LICENSE}": "weir " + harness.PackageVersion + " Apache-2.0",
		"--configfiles": "/etc/weir/weir.conf",
		"-c": "/etc/weir/fastcgi.conf\n/etc/weir/fastcgi_params\n/etc/weir/mime.types\n" +
			"/etc/weir/proxy_params\n/etc/weir/scgi_params\n/etc/weir/uwsgi_params",
		"--requires": "/usr/sbin/useradd",
		"--list":     "/usr/lib/systemd/system/weir.service",
		"-l":         "/usr/share/doc/weir/docs/guides/getting-started.md",
		"--scripts":  "systemctl --no-reload preset weir.service",
	} {
		if out, err := exec.Command(rpm, "-qp", query, file).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("rpm -qp %s: %v: %s", query, err, out)
		}
	}
}
