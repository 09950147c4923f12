package privsep

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestOnlyInputsAndLogsArePrivileged(t *testing.T) {
	t.Parallel()
	const text = `error_log /error.log; pid /pid; acme_dns_hook h /hook;
		cluster { name c; secret /secret; data /data; }
		http {
			access_log /access.log; access_log /$host.log; error_log /error.log;
			auth_basic_user_file /users; keyval_zone zone=k:1m state=/keyvals; ssl_certificate_key /overridden.key;
			server { ssl_certificate /pair.pem; ssl_certificate_key /pair.pem; ssl_crl /crl.pem; }
		}`
	cfg, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
	if err != nil {
		t.Fatal(err)
	}
	want := []configuredFile{
		{path: "/error.log", forWriting: true},
		{path: "/access.log", forWriting: true},
		{path: "/pair.pem"},
		{path: "/crl.pem"},
	}
	if got := listPrivilegedResources(cfg).files; !slices.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}
