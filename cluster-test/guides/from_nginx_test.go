package guides

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// packageMachine starts a machine on which the Debian package is in /weir, not yet installed. It returns the command that installs it.
func packageMachine(t *testing.T, name, addr string) (*network.Machine, string) {
	t.Helper()
	deb := harness.DebianPackage(t)
	m := network.New(t, addr[:strings.LastIndexByte(addr, '.')]+".0/24").Machine(name, addr, filepath.Dir(deb))
	return m, installCommand(deb)
}

func installCommand(deb string) string {
	return "rm -f /usr/sbin/policy-rc.d; dpkg -i /weir/" + filepath.Base(deb)
}

// TestPackageOnOtherHosts installs the package on a host without IPv6, and runs the service with "daemon on".
func TestPackageOnOtherHosts(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	m, install := packageMachine(t, "old", "10.88.4.1")
	// For a denied family socket() fails with EAFNOSUPPORT, as it does on a kernel without IPv6.
	m.Run(`mkdir /etc/systemd/system/weir.service.d && printf '[Service]\nRestrictAddressFamilies=~AF_INET6\n' >/etc/systemd/system/weir.service.d/ipv4.conf`)
	m.Run("rm -rf /var/log/weir; install -d -m 755 /var/log/weir; " + install)
	m.Run(`curl -fsS http://127.0.0.1/ && ! curl -gs 'http://[::1]/' && journalctl -u weir | cat - /var/log/weir/error.log | grep 'does not support IPv6'`)
	if readable := m.Run(`find /var/log/weir -perm -o=r`); readable != "" {
		t.Errorf("readable by all: %s", readable)
	}
	m.Run(`echo 'daemon on; stream { server { listen 81; listen [::]:81; return x; } }' >>/etc/weir/weir.conf && systemctl restart weir && curl -fsS http://127.0.0.1/ &&
		systemctl show -p MainPID weir | grep -qx MainPID=$(cat /run/weir.pid) && systemctl show -p NRestarts weir | grep -qx NRestarts=0`)
}

// TestProductionFromNginx follows the three migration guides on a machine where Debian's nginx serves a site with a certbot
// certificate from Pebble. The site, log rotation and renewal must work after each switch. Then the server becomes a cluster.
func TestProductionFromNginx(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for _, name := range []string{"nginx", "certbot", "pebble", "logrotate"} {
		program.Require(t, name)
	}
	deb := harness.DebianPackage(t)
	net := network.New(t, "10.88.3.0/24")
	install := installCommand(deb)
	m := net.Machine("web", "10.88.3.1", filepath.Dir(deb))
	m.Run(`set -e
		echo '127.0.0.1 shop.example' >>/etc/hosts
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout ca.key -out ca.crt
		echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "certificate": "/root/ca.crt", "privateKey": "/root/ca.key", "httpPort": 80, "tlsPort": 443}}' >pebble.json
		systemd-run -E PEBBLE_VA_NOSLEEP=1 -E PEBBLE_WFE_NONCEREJECT=0 -E PEBBLE_AUTHZREUSE=0 pebble -config /root/pebble.json
		echo 'add_header X-Snippet yes;' >/etc/nginx/snippets/shop.conf
		cat >/etc/nginx/sites-enabled/shop <<-'EOF'
			proxy_cache_path /var/cache/shop/ keys_zone=shop:1m;
			server { listen 80; server_name shop.example; include snippets/shop.conf; location / { include proxy_params; proxy_pass http://127.0.0.1:3000; } }
			server { listen 127.0.0.1:3000; return 200 "shop for $http_x_real_ip"; }
		EOF
		systemctl enable --now nginx
		curl -ksS --retry 20 --retry-delay 1 --retry-connrefused https://localhost:14000/dir`)
	const certbot = "REQUESTS_CA_BUNDLE=/root/ca.crt certbot -n --server https://localhost:14000/dir "
	m.Run(certbot + "--nginx --agree-tos --register-unsafely-without-email -d shop.example")
	m.Run(install)

	works := func(server string) {
		t.Helper()
		const get = "curl -kifsS https://shop.example/"
		got := m.Run(get)
		if !strings.Contains(got, "Server: "+server) || !strings.Contains(got, "X-Snippet: yes") ||
			!strings.HasSuffix(got, "shop for 127.0.0.1") {
			t.Fatalf("want the site from %s: %s", server, got)
		}
		m.Run(`logrotate -f /etc/logrotate.d/nginx && timeout 30 bash -c 'until ` + get +
			`rotated; grep -q /rotated /var/log/nginx/access.log; do sleep 0.1; done'`)
		const serial = "openssl s_client -connect shop.example:443 </dev/null 2>/dev/null | openssl x509 -noout -serial"
		before := m.Run(serial)
		m.Run(certbot + "renew --force-renewal --no-random-sleep-on-renew")
		if m.Run(serial) == before {
			t.Errorf("%s serves the old certificate after certbot renew", server)
		}
	}
	// curl does not trust Pebble, and the site has another port, which the reader changes by hand for the trial.
	edits := strings.NewReplacer("curl ", "curl -k ", "sed -Ei ", "sed -Ei -e 's|listen 127.0.0.1:3000|listen 127.0.0.1:3001|' ")
	f := newDocRunner(t)
	f.Machines["web"] = m
	f.Adapt = func(_, text string) string { return edits.Replace(text) }
	checks := harness.CodeBlocks(t, "docs/guides/migrating-from-nginx.md", "## Check your configuration")
	m.Run(checks[0].Text)
	m.Run(strings.TrimSpace(checks[1].Text) + " | grep 'differences from nginx'")
	f.RunSection("docs/guides/migrating-from-nginx.md", "## Run weir beside nginx")
	m.Run("curl -kfsSI https://shop.example/ | grep '^Server: nginx' && ls -d /var/cache/shop-trial && grep 'GET / ' /var/log/weir/access.log")
	m.Run("sed -i /proxy_cache_path/d /etc/nginx/sites-enabled/shop") // the cluster below does not allow its directory
	f.RunSection("docs/guides/switching-from-nginx.md", "## Switch a Debian server from nginx to weir")
	works("weir")
	f.RunSection("docs/guides/switching-from-nginx.md", "## Switch back to nginx")
	works("nginx")

	f.RunSection("docs/guides/switching-from-nginx.md", "## Switch a Debian server from nginx to weir")
	second := net.Machine("lb2", "10.88.3.2", filepath.Dir(deb))
	second.Run("rm -rf /etc/nginx /etc/logrotate.d/nginx /var/log/nginx; mkdir -p /var/www; " + install)
	second.Run("weir cluster join " + regexp.MustCompile(`weir1-\S+`).FindString(m.Run("weir cluster init shop")))
	f.Machines["lb2"] = second
	f.Nodes = []string{"web", "lb2"}
	f.RunSection("docs/guides/nginx-to-cluster.md", "")
	f.retry("lb2", "curl -kfsS --resolve shop.example:443:127.0.0.1 https://shop.example/ | grep ^shop")
	second.Run("logrotate -f /etc/logrotate.d/weir && ls /var/log/nginx/access.log.1*")
}
