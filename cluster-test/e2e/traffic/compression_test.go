package traffic

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestCompressedPages checks that curl and Chromium can decode each content encoding.
func TestCompressedPages(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	plain := harness.FreeAddress(t)
	secure := harness.FreeAddress(t)
	harness.WriteGuideCert(t, dir)
	text := strings.Repeat("<p>Once there was a page, and it was long.</p>\n", 1000)
	if err := os.WriteFile(filepath.Join(dir, "page.html"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	startWith(t, dir, plain, fmt.Sprintf(`error_log error.log info; pid weir.pid; events {} http { types { text/html html; }
		log_format coded '$uri $sent_http_content_encoding $http2'; access_log access.log coded;
		server { listen %s; listen %s ssl; http2 on; ssl_certificate guide.crt; ssl_certificate_key guide.key;
			location /gzip/ { alias %s/; gzip on; }
			location /br/ { alias %[3]s/; brotli on; }
			location /zstd/ { alias %[3]s/; zstd on; } } }`, plain, secure, dir))
	for _, coding := range []string{"gzip", "br", "zstd"} {
		got, err := exec.CommandContext(timeoutContext(t), program.Require(t, "curl"), "-sS", "-H", "Accept-Encoding: gzip", "--compressed",
			"http://"+plain+"/"+coding+"/page.html").Output()
		if err != nil || string(got) != text {
			t.Errorf("curl, %s: %d bytes, %v", coding, len(got), err)
		}
	}
	b := startBrowser(t)
	for _, coding := range []string{"gzip", "br", "zstd"} {
		b.open("https://" + secure + "/" + coding + "/page.html")
		if got := b.eval("Promise.resolve('' + document.querySelectorAll('p').length)"); got != "1000" {
			t.Errorf("Chromium, %s: %s paragraphs, not 1000", coding, got)
		}
	}
	for _, coding := range []string{"gzip", "br", "zstd"} {
		if err := harness.WaitFor(t.Context(), func() error { // a request is logged after its response
			log, err := os.ReadFile(filepath.Join(dir, "access.log"))
			if want := "/" + coding + "/page.html " + coding + " h2\n"; err == nil && !strings.Contains(string(log), want) {
				err = fmt.Errorf("the log lacks %q:\n%s", want, log)
			}
			return err
		}); err != nil {
			t.Error(err)
		}
	}
}
