package protocols

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

// Loading a configuration reads every file through Options.ReadFile; here the files exist nowhere else.
func TestAllFilesAreReadByReadFile(t *testing.T) {
	t.Parallel()
	store := lbtest.New(t)
	fixture.WritePKI(t, store)
	const away = "/away/"
	read := map[string]bool{}
	b := lbtest.New(t, func(o *lb.Options) {
		o.ReadFile = func(name string) ([]byte, error) {
			rest, ok := strings.CutPrefix(name, away)
			if !ok {
				return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EACCES}
			}
			read[rest] = true
			return os.ReadFile(filepath.Join(store.Dir, "certs", rest))
		}
	})
	fixture.Load(t, b, strings.ReplaceAll(`events {} http {
		ssl_password_file @password; ssl_certificate @locked.crt; ssl_certificate_key @locked.key; ssl_session_ticket_key @t1;
		server { listen 127.0.0.1:8443 ssl; ssl_verify_client optional;
			ssl_client_certificate @ca.crt; ssl_trusted_certificate @foreign.crt; ssl_crl @ca.crl; return 200 a; }
		server { listen 127.0.0.1:8080; location / {
			proxy_pass https://127.0.0.1:1; proxy_ssl_certificate @client.crt; proxy_ssl_certificate_key @client.key;
			proxy_ssl_verify on; proxy_ssl_trusted_certificate @middle.crt; proxy_ssl_crl @none.crl; proxy_ssl_password_file @wrong;
		} }
	}`, "@", away))
	for _, name := range strings.Fields("password locked.crt locked.key t1 ca.crt foreign.crt ca.crl client.crt client.key middle.crt none.crl wrong") {
		if !read[name] {
			t.Errorf("%s was not read", name)
		}
	}
	_, err := b.Reload(fmt.Sprintf(`events {} http { server { listen 127.0.0.1:8443 ssl; ssl_certificate %s/x; ssl_certificate_key x; } }`, b.Dir))
	if err == nil || !strings.Contains(err.Error(), "system library::Permission denied") {
		t.Errorf("a file that the reader refuses: %v", err)
	}
}
