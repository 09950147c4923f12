package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"testing"
	"time"
)

func readCertificate(t *testing.T, name string) *x509.Certificate {
	t.Helper()
	list, err := new(FileLoader).loadCAs("testdata/" + name)
	if err != nil || len(list) != 1 {
		t.Fatal(list, err)
	}
	return list[0]
}

// TestInfo expects the values that the openssl command prints for the same certificate.
func TestInfo(t *testing.T) {
	t.Parallel()
	leaf := readCertificate(t, "names.crt")
	i := NewConnInfo(&tls.ConnectionState{
		Version: tls.VersionTLS12, CipherSuite: tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, CurveID: tls.X25519, DidResume: true,
		ServerName: "a.example", NegotiatedProtocol: "h2", PeerCertificates: []*x509.Certificate{leaf},
	}, VerifyResult{CertPresent: true})
	two := NewConnInfo(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{readCertificate(t, "names2.crt")}}, VerifyResult{})
	tests := []struct{ name, got, want string }{
		{"protocol", sslVariable(i, "protocol"), "TLSv1.2"},
		{"cipher", sslVariable(i, "cipher"), "ECDHE-RSA-AES128-GCM-SHA256"},
		{"curve", sslVariable(i, "curve"), "X25519"},
		{"server name", sslVariable(i, "server_name"), "a.example"},
		{"alpn", sslVariable(i, "alpn_protocol"), "h2"},
		{"reused", sslVariable(i, "session_reused"), "r"},
		{"verify", i.ClientVerify(), "SUCCESS"},
		{"s_dn", sslVariable(i, "client_s_dn"), `emailAddress=a@b.c,CN=\ lead#,OU=b,O=Gr\C3\B6\C3\9Fe\, S\C3\B6hne,ST=Bayern,C=DE`},
		{"s_dn_legacy", sslVariable(i, "client_s_dn_legacy"), `/C=DE/ST=Bayern/O=Gr\xC3\xB6\xC3\x9Fe, S\xC3\xB6hne/OU=b/CN= lead#/emailAddress=a@b.c`},
		{"i_dn", sslVariable(i, "client_i_dn"), sslVariable(i, "client_s_dn")},
		{"i_dn_legacy", sslVariable(i, "client_i_dn_legacy"), sslVariable(i, "client_s_dn_legacy")},
		{"serial", sslVariable(i, "client_serial"), "ABCDEF0123"},
		{"fingerprint", sslVariable(i, "client_fingerprint"), "212a0993c30c6f9b270986b9e1b105346eac95bf"},
		{"v_start", sslVariable(i, "client_v_start"), "Nov 23 00:49:39 2026 GMT"},
		{"v_end", sslVariable(i, "client_v_end"), "Oct 30 00:49:39 2126 GMT"},
		{"v_remain", i.daysRemaining(leaf.NotAfter.Add(-49 * time.Hour)), "2"},
		{"v_remain, expired", i.daysRemaining(leaf.NotAfter.Add(49 * time.Hour)), "0"},
		{"several in one part", sslVariable(two, "client_s_dn"), "UID=u1+CN=m,DC=org"},
		{"several in one part, legacy", sslVariable(two, "client_s_dn_legacy"), "/DC=org/CN=m+UID=u1"},
		{"serial 0", sslVariable(two, "client_serial"), "00"},
		{"new session", sslVariable(two, "session_reused"), "."},
		{"no certificate seen", two.ClientVerify(), "NONE"},
	}
	for _, tt := range tests {
		if tt.got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, tt.got, tt.want)
		}
	}
}

func TestInfoCertificateText(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/names.crt")
	if err != nil {
		t.Fatal(err)
	}
	i := NewConnInfo(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{readCertificate(t, "names.crt")}}, VerifyResult{})
	if sslVariable(i, "client_raw_cert") != string(text) {
		t.Errorf("raw: %q", sslVariable(i, "client_raw_cert"))
	}
	got := strings.ReplaceAll(sslVariable(i, "client_cert"), "\n\t", "\n") + "\n"
	if got != string(text) || strings.Count(sslVariable(i, "client_cert"), "\t") != strings.Count(got, "\n")-1 {
		t.Errorf("header form: %q", sslVariable(i, "client_cert"))
	}
	escaped := sslVariable(i, "client_escaped_cert")
	if !strings.HasPrefix(escaped, "-----BEGIN%20CERTIFICATE-----%0AMI") || strings.ContainsAny(escaped, "+/=\n ") {
		t.Errorf("escaped: %q", escaped)
	}
}

func TestInfoWithoutCertificate(t *testing.T) {
	t.Parallel()
	i := NewConnInfo(&tls.ConnectionState{}, VerifyResult{})
	for _, got := range []string{
		sslVariable(i, "client_s_dn"),
		sslVariable(i, "client_serial"),
		sslVariable(i, "client_raw_cert"),
		sslVariable(i, "client_cert"),
		sslVariable(i, "client_escaped_cert"),
		i.daysRemaining(time.Now()),
		sslVariable(i, "client_v_start"),
		sslVariable(i, "curve"),
	} {
		if got != "" {
			t.Errorf("got %q of no certificate", got)
		}
	}
}

func FuzzName(f *testing.F) {
	for _, name := range []string{"names.crt", "names2.crt"} {
		list, err := new(FileLoader).loadCAs("testdata/" + name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(list[0].RawSubject)
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		for _, text := range []string{formatDNRFC2253(der), formatDNLegacy(der)} {
			if strings.IndexFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) >= 0 {
				t.Errorf("%q holds characters that could break a header or log line", text)
			}
		}
	})
}

func sslVariable(i *ConnInfo, name string) string {
	v, _ := i.VariableValue(name)
	return v
}
