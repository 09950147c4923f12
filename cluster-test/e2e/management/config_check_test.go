package management

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestCheckAgreesWithApply compares the verdict and the position of the error with those of a dry run on a node.
func TestCheckAgreesWithApply(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "read www; write var; ports 1024-65535;")
	n := c.Nodes[0]
	pair := harness.NewKeyPair(t)
	harness.WriteTree(t, n.Path(""), map[string]string{"www/index.html": "", "var/.keep": "", "local/tls.key": string(pair.Key)})
	c.start()
	const useTLS = "server { listen ADDR ssl; ssl_certificate tls.crt; "
	cases := map[string]bool{
		"include mime.types; server { listen ADDR; root www; }":                                         true,
		"server { include @local/listen.conf; access_log var/access.log; }":                             true,
		"server { listen ADDR; location ~ ^/(?<id>\\d+)(?=x) { return 200 $id; } }":                     true,
		"proxy_cache_path var/cache keys_zone=c:1m; upstream app { zone app 1m; state var/app.state; }": true,
		"server { listen ADDR; proxy_set_header Unused $typo; }":                                        true,
		"include absent/*.conf;":                         true,
		useTLS + "ssl_certificate_key tls.key; }":        true,
		useTLS + "ssl_certificate_key @local/tls.key; }": true,

		"gzipp on;":                                   false,
		"include absent.conf;":                        false,
		"include large.conf;":                         false,
		"server { listen ADDR }":                      false,
		"server { listen 80; }":                       false,
		"server { listen " + n.Listen + "; }":         false,
		"root /etc;":                                  false,
		"access_log data/access.log;":                 false,
		"map $uri $a { ~( 1; }":                       false,
		"upstream app { server unix:/run/app.sock; }": false,
		"upstream app { server web discovery=consul; zone app 1m; }":                       false,
		"server { listen ADDR; return 200 $typo; }":                                        false,
		"server { listen ADDR; location ~ [ {} }":                                          false,
		"server { listen ADDR; limit_req zone=absent; }":                                   false,
		"log_format f $typo; server { listen ADDR; access_log var/access.log f; }":         false,
		"server { listen ADDR; auth_jwt a; auth_jwt_key_file tls.crt; }":                   false,
		"geoip2 tls.crt { $country country iso_code; }":                                    false,
		useTLS + "ssl_certificate_key other.key; }":                                        false,
		useTLS + "ssl_certificate_key tls.key; ssl_client_certificate tls.key; }":          false,
		useTLS + "ssl_certificate_key tls.key; ssl_protocols TLSv1.2; ssl_ciphers aRSA; }": false,
	}
	dir := t.TempDir()
	harness.WriteTree(t, dir, map[string]string{
		"tls.crt":    string(pair.Certificate),
		"tls.key":    string(pair.Key),
		"other.key":  string(harness.NewKeyPair(t).Key),
		"large.conf": strings.Repeat("# filler\n", 1<<20),
	})
	site := filepath.Join(dir, "site.conf")
	addr := harness.FreeAddress(t)
	for text, isValid := range cases {
		conf := fmt.Sprintf("http {\naccess_log /dev/null; server { listen %s; }\n%s\n}\n", n.Addr, strings.ReplaceAll(text, "ADDR", addr))
		harness.WriteTree(t, dir, map[string]string{"site.conf": conf})
		applied, applyCode := c.config(n, "apply", "--dry-run", site)
		checked, checkCode := c.config(n, "check", site)
		if (applyCode == 0) != isValid || checkCode != applyCode || (!isValid && !strings.Contains(checked, site+":3: ")) {
			_, verdict, _ := strings.Cut(applied, "validating")
			t.Errorf("%s\napply exits with %d: %s\ncheck exits with %d: %s", text, applyCode, cmp.Or(verdict, applied), checkCode, checked)
		}
	}
}

// TestCheckOpensNoSocketAndWritesNothing traces the system calls of a check whose configuration has every reason for both.
func TestCheckOpensNoSocketAndWritesNothing(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	pair := harness.NewKeyPair(t)
	harness.WriteTree(t, dir, map[string]string{
		"tls.crt":   string(pair.Certificate),
		"tls.key":   string(pair.Key),
		"var/.keep": "",
		"node.conf": "user no-such-user; error_log error.log; pid weir.pid; shared_config { write var; }\n" +
			"cluster { name shop; join lb1.invalid; secret absent.secret; data data; }",
		"site.conf": `http { access_log var/access.log; error_log var/error.log; error_log syslog:server=logs.invalid;
			proxy_cache_path var/cache keys_zone=c:1m; client_body_temp_path var/tmp; keyval_zone zone=k:1m state=var/k.json;
			resolver dns.invalid; set_real_ip_from lb.invalid; otel_exporter { endpoint otel.invalid:4317; }
			upstream app { zone app 1m; server app.invalid; } upstream saved { zone saved 1m; state var/saved.state; }
			server { listen 443 ssl; listen [::]:443 ssl; listen 443 quic; listen self.invalid:8080; ssl_certificate tls.crt; ssl_certificate_key tls.key;
				ssl_stapling on; location / { proxy_pass http://app; proxy_cache c; health_check; access_log syslog:server=127.0.0.1; } }
			} stream { server { listen 5353 udp; proxy_pass dns.invalid:53; } }`,
	})
	trace := filepath.Join(t.TempDir(), "trace")
	cmd := exec.CommandContext(t.Context(), program.Require(t, "strace"), "-f", "-o", trace, "-e", "trace=%network,%file",
		testbuild.Weir(t), "config", "check", "site.conf", "-c", "node.conf")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "WEIR_SERVER=https://lb1.invalid:7948")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	calls, err := os.ReadFile(trace)
	if err != nil || !strings.Contains(string(calls), "tls.key") {
		t.Fatalf("the trace is incomplete: %v\n%s", err, calls)
	}
	harmless := regexp.MustCompile(`^\d+ +(\+\+\+|---|<\.\.\.|\?\?\?|execve\(|getcwd\(|readlink|\w*stat\w*\(|f?access|open\w*\(.*O_RDONLY)`)
	for line := range strings.Lines(string(calls)) {
		if !harmless.MatchString(line) || strings.Contains(line, "O_CREAT") {
			t.Error(line)
		}
	}
}

// TestIfVersionAndExitCode uses both options on a node that has missed a version, and without a quorum.
func TestIfVersionAndExitCode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 3, "")
	c.start()
	leader := c.Leader()
	lagging := c.Nodes[0]
	if lagging == leader {
		lagging = c.Nodes[1]
	}
	c.expect(leader, 0, "1\n", "version")
	c.expect(leader, 0, "", "diff", c.site("first", ""), "--exit-code")
	c.expect(leader, 7, "+location = /version", "diff", c.site("second", ""), "--exit-code")
	c.expect(leader, 0, "+location = /version", "diff", c.site("second", ""))
	c.expect(leader, 1, "No such file", "diff", "absent.conf", "--exit-code")
	c.expect(leader, 2, "invalid version", "apply", c.site("second", ""), "--if-version", "")
	c.expect(leader, 1, `"PreconditionFailed"`, "apply", c.site("second", ""), "--if-version", "0", "-o", "json")

	lagging.Freeze()
	retry := []string{c.site("second", ""), "--now", "--skip-impaired", "--if-version", "1", "--request", fmt.Sprintf("%032x", 1), "--reason", "git 2f"}
	c.mustApply(leader, retry...)
	lagging.Thaw()
	for _, args := range [][]string{{"apply", c.site("third", ""), "--now"}, {"rollback"}} {
		c.Await("the refusal", func() error { // the node may first answer that it has no quorum
			out, code := c.config(lagging, append(args, "--if-version", "1")...)
			if code == 0 {
				t.Fatalf("%s has succeeded: %s", args, out)
			}
			return harness.ContainsAll(out, "expected version 1, but the current one is version 2", "(git 2f)")
		})
	}
	c.site("second", "")
	c.expect(leader, 0, "version 2 is active", append([]string{"apply"}, retry...)...)
	c.expect(leader, 0, "version 1 is active", "rollback", "--if-version", "2")

	for _, n := range c.Nodes {
		if n != lagging {
			n.Kill()
		}
	}
	c.expect(lagging, 4, "", "diff", c.site("first", ""), "--exit-code")
}
