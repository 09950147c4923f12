package control

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/feature/identity"
	"github.com/weir-lb/weir/node/feature/members"
)

// serveOnLoopback returns the URL of a new server. It uses TLS if chain is not nil.
func serveOnLoopback(t *testing.T, chain *tls.Certificate, handler http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(handler)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	t.Cleanup(s.Close)
	if chain == nil {
		s.Start()
		return s.URL
	}
	s.TLS = &tls.Config{Certificates: []tls.Certificate{*chain}}
	s.StartTLS()
	return s.URL
}

func serveNodes(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `[{"self":true}]`) }

func listNodes(t *testing.T, o RemoteOptions) error {
	remote, err := NewRemote(o)
	if err != nil {
		return err
	}
	defer remote.Close()
	_, err = members.ListEndpoint.Call(t.Context(), &Client{Remote: remote}, nil)
	return err
}

// newCertificate returns a certificate for localhost that ca has signed, or a CA if ca is nil. All CAs have the same name.
func newCertificate(t *testing.T, ca *tls.Certificate) *tls.Certificate {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), BasicConstraintsValid: true, DNSNames: []string{"localhost"}}
	if ca == nil {
		template.Subject = pkix.Name{CommonName: "CA"}
		template.IsCA = true
		ca = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.Leaf, public, ca.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	leaf, _ := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: append([][]byte{der}, ca.Certificate...), Leaf: leaf, PrivateKey: key}
}

func poolOf(ca *tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(ca.Leaf)
	return pool
}

func TestRemoteVerifiesServer(t *testing.T) {
	t.Parallel()
	ca := newCertificate(t, nil)
	other := newCertificate(t, nil)
	pin := identity.Pin(ca.Leaf)
	otherPin := identity.Pin(other.Leaf)
	pool := poolOf(ca)
	otherPool := poolOf(other)
	byAddress := serveOnLoopback(t, newCertificate(t, ca), serveNodes)
	byName := strings.Replace(byAddress, "127.0.0.1", "localhost", 1)
	forged := newCertificate(t, other)
	forged.Certificate = append(forged.Certificate, ca.Certificate[0])
	impostor := serveOnLoopback(t, forged, func(http.ResponseWriter, *http.Request) { t.Error("the impostor got a request") })
	for _, test := range []struct {
		url   string
		trust Trust
		want  string
	}{
		{byAddress, Trust{Pins: []string{otherPin, pin}}, "<nil>"},
		{byName, Trust{CAs: pool}, "<nil>"},
		{byName, Trust{CAs: pool, Pins: []string{pin}}, "<nil>"},
		{byName, Trust{}, "set --pin"},
		{byName, Trust{CAs: otherPool}, "not signed by a CA in the CA file"},
		{byAddress, Trust{CAs: pool}, "use one of its names"},
		{byName, Trust{Pins: []string{otherPin}}, "does not match the pin"},
		{byName, Trust{CAs: pool, Pins: []string{otherPin}}, "does not match the pin"},
		{impostor, Trust{Pins: []string{pin}}, "does not match the pin"},
		{strings.Replace(serveOnLoopback(t, nil, serveNodes), "http", "https", 1), Trust{}, "does not speak TLS"},
	} {
		err := listNodes(t, RemoteOptions{URLs: []string{test.url}, Token: "weir_secret", Trust: test.trust})
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s with %+v: got %v, want %s", test.url, test.trust, err, test.want)
		}
	}
}

func TestRemoteSendsTokenInClearTextOnlyToLoopback(t *testing.T) {
	t.Parallel()
	url := serveOnLoopback(t, nil, serveNodes)
	wildcard := strings.Replace(url, "127.0.0.1", "0.0.0.0", 1) // it is not a loopback address, yet reaches the same server
	if err := listNodes(t, RemoteOptions{URLs: []string{strings.Replace(url, "127.0.0.1", "localhost", 1)}, Token: "weir_secret"}); err != nil {
		t.Errorf("localhost: %v", err)
	}
	if err := listNodes(t, RemoteOptions{URLs: []string{wildcard}}); err != nil {
		t.Errorf("without a token: %v", err)
	}
	if err := listNodes(t, RemoteOptions{URLs: []string{url, wildcard}, Token: "weir_secret"}); !errors.Is(err, ErrPlainHTTP) {
		t.Errorf("as the second server: %v", err)
	}
	remote, _ := NewRemote(RemoteOptions{URLs: []string{url}, Token: "weir_secret"})
	remote.servers[0].url = wildcard // as if a name had resolved to it
	if _, err := members.ListEndpoint.Call(t.Context(), &Client{Remote: remote}, nil); !errors.Is(err, ErrPlainHTTP) {
		t.Errorf("when dialing: %v", err)
	}
}

// savedForms returns ASCII text as editors and shells save it.
func savedForms(text string) []string {
	crlf := strings.ReplaceAll(text+"\n", "\n", "\r\n")
	littleEndian := strings.Join(strings.Split(crlf, ""), "\x00") + "\x00"
	return []string{
		text, text + "\n\n", crlf, "\xef\xbb\xbf" + crlf, strings.ReplaceAll(text, "\n", "\r"),
		"\xff\xfe" + littleEndian, "\xfe\xff\x00" + strings.TrimSuffix(littleEndian, "\x00"),
	}
}

func TestCredentialFilesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	for _, text := range savedForms("weir_secret") {
		if token, err := ParseToken([]byte(text)); token != "weir_secret" {
			t.Errorf("%q: got %q, %v", text, token, err)
		}
	}
	for _, text := range []string{"", " \n", "weir_secret\nweir_secret", "Bearer weir_secret", `"weir_secret"`, "weir_secret\u200b", "w\x00e\x00"} {
		if _, err := ParseToken([]byte(text)); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v", text, err)
		}
	}
	certificate := newCertificate(t, nil)
	der := certificate.Certificate[0]
	if _, err := ParseCAs(der); err == nil || !strings.Contains(err.Error(), "no PEM certificate") {
		t.Errorf("DER: got %v", err)
	}
	want := poolOf(certificate)
	for _, text := range savedForms(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))) {
		if pool, err := ParseCAs([]byte(text)); err != nil || !pool.Equal(want) {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

func FuzzCredentials(f *testing.F) {
	for _, seed := range []string{"\xff\xfew\x00", "https://lb1:7948/api/weir/2/", "SHA256:" + strings.Repeat("AB", 32), "-----BEGIN CERTIFICATE-----"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := ParseToken([]byte(text)); err == nil && fmt.Sprintf("%+q", token) != `"`+strings.ReplaceAll(token, `\`, `\\`)+`"` {
			t.Errorf("token %q is not fit for a header", token)
		}
		if u, err := parseServerURL(text); err == nil && (u.User != nil || u.RawQuery != "") {
			t.Errorf("URL %q has credentials or a query", u)
		}
		if pin, err := ParsePin(text); err == nil && len(pin) != len("sha256:")+64 {
			t.Errorf("pin %q", pin)
		}
		_, _ = ParseCAs([]byte(text))
	})
}
