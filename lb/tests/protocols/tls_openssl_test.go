package protocols

import (
	"crypto/rand"
	"crypto/rsa"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/lb/lbtest"
)

// openssl connects with openssl s_client and returns its output.
func openssl(t *testing.T, addr, args string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program.Require(t, "openssl"),
		append([]string{"s_client", "-connect", addr, "-ign_eof"}, strings.Fields(args)...)...)
	cmd.Stdin = strings.NewReader("GET / HTTP/1.0\n\n")
	out, _ := cmd.CombinedOutput() // the exit status is irrelevant
	return string(out)
}

// With both certificate types, a client that supports ECDSA gets it, since signing is much cheaper than with RSA.
// The test is not parallel: until its exec, a child process would keep open the sockets that other tests close.
func TestCertificateForOpenSSL(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	const both = "ssl_certificate rsa.crt; ssl_certificate_key rsa.key; ssl_certificate ec.crt; ssl_certificate_key ec.key; "
	const named = "ssl_certificate $scheme/rsa.crt; ssl_certificate_key $scheme/rsa.key; ssl_certificate $scheme/ec.crt; ssl_certificate_key $scheme/ec.key; "
	for conf, clients := range map[string]map[string]string{
		both: {
			"-tls1_3":                              "ec",
			"-tls1_3 -sigalgs rsa_pss_rsae_sha256": "rsa",
			"-tls1_3 -sigalgs rsa_pss_rsae_sha256:ecdsa_secp256r1_sha256": "ec",
			"-tls1_2": "ec",
			"-tls1_2 -cipher ECDHE-RSA-AES128-GCM-SHA256":                               "rsa",
			"-tls1_2 -cipher ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-AES128-GCM-SHA256": "ec",
			"-tls1_2 -sigalgs RSA+SHA256":                                               "rsa",
			"-tls1_2 -cipher AES128-SHA":                                                "rsa",
		},
		both + "ssl_prefer_server_ciphers on; ssl_ciphers ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-AES256-GCM-SHA384;": {"-tls1_2": "ec", "-tls1_3": "ec"},
		both + "ssl_prefer_server_ciphers on; ssl_ciphers ECDHE-RSA-AES256-GCM-SHA384;":                               {"-tls1_2": "rsa", "-tls1_3": "ec"},
		named: {"-tls1_2": "ec", "-tls1_3": "ec", "-tls1_2 -cipher ECDHE-RSA-AES128-GCM-SHA256": "rsa", "-tls1_3 -sigalgs rsa_pss_rsae_sha256": "rsa"},
	} {
		b := lbtest.New(t)
		for _, dir := range []string{"", "https/"} {
			fixture.WriteKeyPair(t, b, dir+"rsa", key)
			fixture.WriteKeyPair(t, b, dir+"ec", fixture.ECKey(t))
		}
		fixture.Load(t, b, fixture.TLSSite(conf))
		for args, want := range clients {
			got := "none"
			if m := regexp.MustCompile(`(?m)^subject=CN ?= ?(?:https/)?(\w+)`).FindStringSubmatch(openssl(t, b.Addr(fixture.TLSAddr), args)); m != nil {
				got = m[1]
			}
			if got != want {
				t.Errorf("%s, openssl s_client %s: certificate %s, want %s", conf, args, got, want)
			}
		}
	}
}

// A session resumes after a reload and on another node, without a new signature.
// The test is not parallel: until its exec, a child process would keep open the sockets that other tests close.
func TestSessionOfOpenSSL(t *testing.T) {
	for _, version := range []string{"-tls1_2", "-tls1_3"} {
		conf := fixture.TLSSite("ssl_certificate a.crt; ssl_certificate_key a.key;")
		start := func() *lbtest.Balancer {
			b := lbtest.New(t)
			fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
			b.SetTicketKeys([][32]byte{{1}})
			fixture.Load(t, b, conf)
			return b
		}
		a := start()
		other := start()
		file := filepath.Join(t.TempDir(), "session")
		if out := openssl(t, a.Addr(fixture.TLSAddr), version+" -sess_out "+file); !strings.Contains(out, "\nNew, TLSv1") {
			t.Fatal(out)
		}
		fixture.Load(t, a, strings.Replace(conf, "return 200", "return 201", 1))
		for where, b := range map[string]*lbtest.Balancer{"after a reload": a, "on another node": other} {
			if out := openssl(t, b.Addr(fixture.TLSAddr), version+" -sess_in "+file); !strings.Contains(out, "\nReused, TLSv1") {
				t.Errorf("%s %s: %s", version, where, out)
			}
		}
	}
}
