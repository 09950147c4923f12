package packaging

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestLocalCheckGuide runs the guide's checks under the packaged unit, with "user".
func TestLocalCheckGuide(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	program.Require(t, "curl")
	program.Require(t, "pgrep")
	binary := testbuild.Weir(t)
	m := network.New(t, "10.88.41.0/24").Machine("shop", "10.88.41.1", filepath.Dir(binary))
	conf := "user www-data; events {} http { server { listen 6081; return 200; } }\n"
	for _, block := range harness.CodeBlocks(t, "docs/guides/local-check.md", "") {
		if block.Language == "nginx" {
			conf += block.Text
		}
	}
	unit, err := os.ReadFile(filepath.Join(harness.RepoRoot, "cmd/package/linux/weir.service"))
	if err != nil {
		t.Fatal(err)
	}
	harness.WriteTree(t, m.Path("/"), map[string]string{
		"/etc/weir/weir.conf":                 conf,
		"/etc/systemd/system/weir.service":    string(unit),
		"/etc/systemd/system/varnish.service": "[Service]\nUser=nobody\nExecStart=/usr/local/bin/varnishd infinity\n",
	})
	m.Run("install -m 755 /weir/" + filepath.Base(binary) + " /usr/sbin/weir && install /usr/bin/sleep /usr/local/bin/varnishd")
	m.Run("mkdir -p /var/log/weir && systemctl daemon-reload && systemctl start varnish weir")
	awaitFailing := func(count string) string {
		t.Helper()
		return m.Run(`for i in $(seq 150); do weir status >/run/status; [ $(grep -c "local check" /run/status) = ` + count +
			` ] && exec cat /run/status; sleep 0.2; done; cat /run/status /var/log/weir/error.log; false`)
	}
	m.Run("touch /etc/maintenance && systemctl stop varnish")
	if err := harness.ContainsAll(awaitFailing("4"), `"systemctl"`, `exit status 3: "inactive"`, `"pgrep"`, `"test"`, `"sh"`); err != nil {
		t.Error(err)
	}
	m.Run("rm /etc/maintenance && systemctl start varnish")
	awaitFailing("0")

	m.Run("install -m 777 /usr/bin/true /etc/weir/check && echo 'local_check check;' >>/etc/weir/weir.conf")
	for _, command := range []string{"weir -t", "weir -s reload"} {
		if out := m.Run("! " + command + " 2>&1"); !strings.Contains(out, `"/etc/weir/check" is writable by other users`) {
			t.Errorf("%s prints %s", command, out)
		}
	}
}
