package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const (
	testIssuer = "acme_issuer ca { uri https://ca.test/dir; } "
	testTerms  = "acme_contact a@example.com accept_terms_of_service; "
)

func loadACME(text string) (*Config, error) {
	return Load(testOptions(map[string]string{testMain: text}))
}

// autoServer returns a server with an automatic certificate.
func autoServer(directives string) string {
	return "server { listen 443 ssl; ssl_certificate auto; " + directives + " } "
}

func TestACMECertificates(t *testing.T) {
	t.Parallel()
	const update = "acme_issuer ca { uri https://ca.test/dir; dns_update 127.0.0.1 key=k secret=data:YQ==; } "
	for _, c := range []struct{ http, want string }{
		{testTerms + autoServer("server_name b.com a.com;"), "Let's Encrypt [a.com b.com] ecdsa:256 [tls-alpn-01]"},
		{testIssuer + "server { listen 80; }" + autoServer("server_name .a.test _;"), "ca [a.test www.a.test] ecdsa:256 [http-01 tls-alpn-01]"},
		{testIssuer + "server { listen 8080; }" + autoServer("server_name a.test ~x *.a.test;"), "ca [a.test] ecdsa:256 [tls-alpn-01 http-01]"},
		{update + autoServer("server_name a.test *.a.test www.a.test;"), "ca [*.a.test a.test] ecdsa:256 [dns-01 tls-alpn-01]"},
		{testIssuer + autoServer("acme_certificate ca A.test [::1] key=rsa;"), "ca [::1 a.test] rsa:2048 [tls-alpn-01]"},
		{testIssuer + "ssl_certificate auto; server { listen 80; server_name c.test; } server { listen 443 ssl; ssl_reject_handshake on; } " +
			"server { listen 443 ssl; server_name a.test; } server { listen 444 ssl; server_name a.test; }", "ca [a.test] ecdsa:256 [http-01 tls-alpn-01]"},
		{
			"acme_issuer ca { uri https://ca.test/dir; challenge http; state_path off; } " +
				"acme_shared_zone zone=a:1m; server { listen 443 ssl; server_name a.test; " +
				"acme_certificate ca; ssl_certificate $acme_certificate; ssl_certificate_key $acme_certificate_key; ssl_certificate_cache max=2; }",
			"ca [a.test] ecdsa:256 [http-01]",
		},
	} {
		cfg, err := loadACME("http { " + c.http + " }")
		if err != nil || len(cfg.ACMECertificates) != 1 {
			t.Errorf("%s: want one certificate; error: %v", c.http, err)
			continue
		}
		cert := cfg.ACMECertificates[0]
		srv := cfg.HTTP.Servers[len(cfg.HTTP.Servers)-1]
		if got := fmt.Sprint(cert.Issuer.Name, " ", cert.Names, " ", cert.KeyType, " ", cert.Issuer.Challenges); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.http, got, c.want)
		}
		if name := ManagedCertPrefix + cert.ID; srv.TLS.Certificates[0].Value != name || srv.TLS.CertificateKeys[0].Value != name {
			t.Errorf("%s: the server has %v and %v, want %s", c.http, srv.TLS.Certificates, srv.TLS.CertificateKeys, name)
		}
	}
}

// nameOfLength returns a name under .com of n bytes, for n from 198 to 260.
func nameOfLength(n int) string {
	return strings.Repeat("x", n-196) + "." + strings.Repeat(strings.Repeat("a", 63)+".", 3) + "com"
}

func TestACMELeavesOutNamesThatTheCANeverCertifies(t *testing.T) {
	t.Parallel()
	issuer := func(uri, lines string) string { return "acme_issuer ca { uri " + uri + "; " + lines + " } " }
	const internal = "localhost 10.0.0.5 web01 app.internal"
	const update = "dns_update 127.0.0.1 key=k secret=data:YQ==;"
	for _, c := range []struct{ issuer, kept, leftOut string }{
		{testTerms, "example.com", internal},
		{testTerms, "a.co.uk a.github.io b.xn--p1ai", "co.uk printer.local nas.home.arpa a.onion a.lan a.test a-.com a.b.c.d.e.f.g.h.i.j.com"},
		{testTerms, "example.com", "8.8.8.8"},
		{testTerms, nameOfLength(201) + " " + nameOfLength(253), nameOfLength(254)},
		{issuer(LetsEncryptURI, "profile shortlived;"), "2600::1 8.8.8.8", "127.0.0.1 ::1 100.64.0.1 169.254.0.1 192.0.2.1 fd00::1"},
		{issuer("https://acme-staging-v02.api.letsencrypt.org/directory", update), "*.example.com", "*.internal *.co.uk"},
		{issuer("https://acme.zerossl.com/v2/DV90", ""), "8.8.8.8 example.com", internal},
		{issuer("https://ca.test", update), "*." + nameOfLength(237), "*." + nameOfLength(238)},
		{issuer("https://ca.notletsencrypt.org", ""), "10.0.0.5 app.internal localhost web01", ""},
	} {
		cfg, err := loadACME("http { " + c.issuer + autoServer("server_name "+c.leftOut+" "+c.kept+";") + "}")
		if err != nil {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		cert := cfg.ACMECertificates[0]
		if got := strings.Join(cert.Names, " "); got != c.kept || CheckManagedCertName(cert.ID) != nil {
			t.Errorf("%s: certificate %s is for %s, want %s", c.issuer, cert.ID, got, c.kept)
		}
		for name := range strings.FieldsSeq(c.leftOut) {
			if !slices.ContainsFunc(cfg.Warnings, func(w Warning) bool { return strings.Contains(w.Msg, `"`+name+`" is left out`) }) {
				t.Errorf("no warning about %s", name)
			}
		}
	}
}

func TestACMESplitsNamesOverTheProfileLimit(t *testing.T) {
	t.Parallel()
	names := "2600::1"
	for i := range 29 {
		names += fmt.Sprintf(" 1-%d.example.com", i)
	}
	for lines, want := range map[string][]int{
		"":                    {30},
		"profile classic;":    {30},
		"profile shortlived;": {25, 5},
		"fallback small;":     {25, 5},
	} {
		cfg, err := loadACME("http { acme_issuer ca { uri https://ca.test; " + lines + " } " +
			"acme_issuer small { uri https://small.test; profile tlsserver; } " + autoServer("server_name "+names+";") + "}")
		if err != nil {
			t.Fatal(err)
		}
		var got []int
		for _, c := range cfg.ACMECertificates {
			got = append(got, len(c.Names))
		}
		tls := cfg.HTTP.Servers[0].TLS
		first := cfg.ACMECertificates[0]
		if !slices.Equal(got, want) || len(tls.Certificates) != len(want) || !slices.Equal(tls.Certificates, tls.CertificateKeys) {
			t.Fatalf("%s: certificates with %v names, want %v; the server has %v", lines, got, want, tls.Certificates)
		}
		if !slices.Contains(first.Names, "2600::1") || tls.Certificates[len(want)-1].Value != ManagedCertPrefix+first.ID {
			t.Errorf("%s: the certificate for clients without SNI lacks the IP address", lines)
		}
	}
}

// TestACMECertificateID pins the ID, because stored certificates are found by it.
func TestACMECertificateID(t *testing.T) {
	t.Parallel()
	const want = "a.test-cfb6f508"
	for text, same := range map[string]bool{
		"http { " + testIssuer + autoServer("server_name a.test www.a.test;") + "}":                                     true,
		"http { acme_issuer renamed { uri https://ca.test/dir; } " + autoServer("server_name www.a.test a.test;") + "}": true,
		"http { " + testIssuer + "} stream { " + autoServer("server_name .a.test; return a;") + "}":                     true,
		"http { " + testIssuer + autoServer("server_name a.test;") + "}":                                                false,
		"http { " + testIssuer + autoServer("acme_certificate ca .a.test key=rsa;") + "}":                               false,
		"http { " + testTerms + autoServer("server_name .a.test;") + "}":                                                false,
	} {
		cfg, err := loadACME(text)
		if err != nil {
			t.Fatal(err)
		}
		if id := cfg.ACMECertificates[0].ID; (id == want) != same {
			t.Errorf("%s: ID %s; should equal %s: %v", text, id, want, same)
		}
	}
}

func TestACMEDataDirectory(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ prefix, main, issuer, want string }{
		{"", "", "", DefaultStateDir},
		{"/srv", "", "", "/srv/acme"},
		{"", "data /data;", "state_path /acme;", "/data"},
		{"", "", "state_path /acme;", "/acme/weir"},
		{"", "", "state_path off;", ""},
	} {
		o := testOptions(map[string]string{
			testMain: c.main + " http { acme_issuer ca { uri https://ca.test; " + c.issuer + " } " + autoServer("server_name a.test;") + "}",
		})
		o.Prefix = c.prefix
		cfg, err := Load(o)
		if err != nil {
			t.Fatal(err)
		}
		if cfg.Data != c.want {
			t.Errorf("%+v: got %q", c, cfg.Data)
		}
	}
}

func TestAutoWithKeyIsAFile(t *testing.T) {
	t.Parallel()
	cfg, err := loadACME("http { ssl_certificate auto; server { listen 443 ssl; ssl_certificate_key auto; } }")
	if err != nil {
		t.Fatal(err)
	}
	tls := cfg.HTTP.Servers[0].TLS
	for _, name := range slices.Concat(cfg.HTTP.TLS.Certificates, tls.Certificates, tls.CertificateKeys) {
		if name.Value != cfg.ConfPrefix+"auto" || cfg.ACMECertificates != nil {
			t.Errorf("got %q and %v, want a file name and no ACME certificate", name.Value, cfg.ACMECertificates)
		}
	}
}

func TestACMEDiagnostics(t *testing.T) {
	t.Parallel()
	issuer := func(lines string) string { return "acme_issuer ca { uri https://ca.test/dir; " + lines + " } " }
	named := autoServer("server_name a.com;")
	for text, want := range map[string]string{
		named:                                    "acme_contact YOU@example.com accept_terms_of_service",
		"acme_contact a@example.com; " + named:   "requires that you accept the terms",
		"acme_contact accept_terms;":             `invalid contact "accept_terms"`,
		"acme_issuer ca { }":                     `no "uri" is defined`,
		"acme_issuer ca { uri ca.test; }":        `invalid URL "ca.test"`,
		testIssuer + testIssuer:                  `duplicate "acme_issuer" "ca"`,
		issuer("uri https://b;"):                 `"uri" directive is duplicate`,
		issuer("chalenge http;"):                 `did you mean "challenge"?`,
		issuer("challenge smtp;"):                `invalid challenge "smtp"`,
		issuer("account_key rsa:1024;"):          `invalid key type "rsa:1024"`,
		issuer("profile a b;"):                   `invalid parameter "b"`,
		issuer("fallback b;"):                    `unknown "acme_issuer" "b"`,
		issuer("fallback ca;"):                   "cannot have a fallback of its own",
		issuer("dns_update 127.0.0.1 key=k;"):    `must have "key" and "secret"`,
		issuer("challenge dns;") + named:         "no name server for the dns-01 challenge",
		testIssuer + autoServer(""):              `no "server_name" for which an ACME certificate can be ordered`,
		autoServer("acme_certificate b a.test;"): `unknown "acme_issuer" "b"`,

		"acme_issuer le { uri " + LetsEncryptURI + "; } " + autoServer("server_name localhost;"): `the ACME order for server name "localhost" will fail`,
		testIssuer + autoServer("server_name a.test bücher.test;"):                               "is left out of the ACME certificate",
		testIssuer + autoServer("server_name a.test *.a.test;"):                                  "a wildcard requires the dns-01 challenge",
		testIssuer + autoServer("acme_certificate ca *.a.test;"):                                 `no challenge that can validate "*.a.test"`,
		testIssuer + autoServer("acme_certificate ca a.*;"):                                      `invalid name "a.*"`,
		testIssuer + autoServer("acme_certificate ca key=ed25519;"):                              `invalid key type "ed25519"`,

		testIssuer + "server { listen 443 ssl; ssl_certificate $acme_certificate; " +
			"ssl_certificate_key $acme_certificate_key; }": `no "acme_certificate" is defined`,
		testIssuer + "server { listen 443 ssl; ssl_certificate $acme_certificate; " +
			"ssl_certificate_key k; }": `requires "ssl_certificate_key $acme_certificate_key"`,
	} {
		if got := formatDiagnostics(map[string]string{testMain: "http { " + text + " }"}); !strings.Contains(got, want) {
			t.Errorf("%s:\n got %s\nwant %s", text, got, want)
		}
	}
}

func FuzzACME(f *testing.F) {
	f.Add("challenge dns http; dns_update [::1]:53 key=k secret=f delay=1s; contact a@b; profile p require;", "ca *.a.test .b.test ::1 key=rsa")
	f.Add("external_account_key id data:YQ; account_key key.pem; fallback ca;", "ca")
	f.Fuzz(func(t *testing.T, issuer, certificate string) {
		cfg, err := loadACME("http { acme_issuer ca { uri https://ca.test; " + issuer + " } " + autoServer("acme_certificate "+certificate+";") + "}")
		if err != nil {
			return
		}
		for _, c := range cfg.ACMECertificates {
			if strings.Trim(c.ID, "abcdefghijklmnopqrstuvwxyz0123456789._-") != "" || len(c.Issuer.ChallengesFor(c.Names[0])) == 0 {
				t.Errorf("invalid certificate %+v", c)
			}
		}
	})
}
