package tlsconfig

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"
)

// TestVerify expects the results of nginx with OpenSSL 3.0 for the same certificates.
func TestVerify(t *testing.T) {
	t.Parallel()
	root := newTestCA(t, "root")
	foreign := newTestCA(t, "foreign")
	middle := root.newIntermediate("middle")
	deep := middle.newIntermediate("deep")
	past := time.Now().Add(-time.Minute)
	future := time.Now().Add(time.Hour)

	type client struct {
		chain []*x509.Certificate
		key   crypto.Signer
	}
	issue := func(a *testCA, o leafOptions, above ...*x509.Certificate) client {
		c, key := a.issue(o)
		return client{append([]*x509.Certificate{c}, above...), key}
	}
	good := issue(root, leafOptions{name: "good"})
	revoked := issue(root, leafOptions{name: "revoked"})
	expired := issue(root, leafOptions{name: "expired", end: past})
	early := issue(root, leafOptions{name: "early", start: future})
	alien := issue(foreign, leafOptions{name: "alien"})
	alienChain := issue(foreign, leafOptions{name: "alien"}, foreign.cert)
	alienMiddle := issue(foreign.newIntermediate("m"), leafOptions{name: "alien"}, foreign.newIntermediate("other").cert)
	alienAuthority := foreign.newIntermediate("m2")
	alienBelow := issue(alienAuthority, leafOptions{name: "alien"}, alienAuthority.cert)
	alienExpired := issue(foreign, leafOptions{name: "alien", end: past})
	self := issue(&testCA{t: t}, leafOptions{name: "self"})
	serverOnly := issue(root, leafOptions{name: "server", usage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	below := issue(middle, leafOptions{name: "below"}, middle.cert)
	tooDeep := issue(deep, leafOptions{name: "too deep"}, deep.cert, middle.cert)

	crl := writeFile(t, root.revoke(future, revoked.chain[0]))
	staleCRL := writeFile(t, root.revoke(past))
	foreignCRL := writeFile(t, foreign.revoke(future))

	tests := []struct {
		name   string
		client client
		mode   VerifyMode
		crl    string
		want   string
		status int
	}{
		{"off", good, VerifyOff, "", "NONE", 0},
		{"good", good, VerifyOn, "", "SUCCESS", 0},
		{"none, on", client{}, VerifyOn, "", "NONE", StatusNoCert},
		{"none, optional", client{}, VerifyOptional, "", "NONE", 0},
		{"expired", expired, VerifyOn, "", "FAILED:certificate has expired", StatusCertError},
		{"expired, optional", expired, VerifyOptional, "", "FAILED:certificate has expired", StatusCertError},
		{"expired, optional_no_ca", expired, VerifyOptionalNoCA, "", "FAILED:certificate has expired", StatusCertError},
		{"not yet valid", early, VerifyOn, "", "FAILED:certificate is not yet valid", StatusCertError},
		{"foreign", alien, VerifyOn, "", "FAILED:unable to verify the first certificate", StatusCertError},
		{"foreign, optional", alien, VerifyOptional, "", "FAILED:unable to verify the first certificate", StatusCertError},
		{"foreign, optional_no_ca", alien, VerifyOptionalNoCA, "", "FAILED:unable to verify the first certificate", 0},
		{"foreign with root", alienChain, VerifyOn, "", "FAILED:self-signed certificate in certificate chain", StatusCertError},
		{"foreign with a certificate that does not belong", alienMiddle, VerifyOn, "", "FAILED:unable to verify the first certificate", StatusCertError},
		{"foreign with its intermediate", alienBelow, VerifyOn, "", "FAILED:unable to get local issuer certificate", StatusCertError},
		{"foreign and expired", alienExpired, VerifyOn, "", "FAILED:certificate has expired", StatusCertError},
		{"self-signed", self, VerifyOn, "", "FAILED:self-signed certificate", StatusCertError},
		{"self-signed, optional_no_ca", self, VerifyOptionalNoCA, "", "FAILED:self-signed certificate", 0},
		{"of a server", serverOnly, VerifyOn, "", "FAILED:unsuitable certificate purpose", StatusCertError},
		{"through an intermediate", below, VerifyOn, "", "SUCCESS", 0},
		{"through two intermediates", tooDeep, VerifyOn, "", "FAILED:unable to get local issuer certificate", StatusCertError},
		{"good by CRL", good, VerifyOn, crl, "SUCCESS", 0},
		{"revoked", revoked, VerifyOn, crl, "FAILED:certificate revoked", StatusCertError},
		{"stale CRL", good, VerifyOn, staleCRL, "FAILED:CRL has expired", StatusCertError},
		{"CRL of another", good, VerifyOn, foreignCRL, "FAILED:unable to get certificate CRL", StatusCertError},
	}
	ca := writeCertFile(t, root.cert)
	for _, tt := range tests {
		s := newServer(t, ServerOptions{
			KeyPairs:     []KeyPair{testKeyPair("ec.crt", "ec-sec1.key")},
			ClientVerify: tt.mode,
			ClientCAFile: ca,
			CRLFile:      tt.crl,
			VerifyDepth:  1,
		})
		config := insecureClientConfig("")
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &tlsCertificate(tt.client.key, tt.client.chain...)[0], nil
		}
		state, _, err, _ := handshake(t, s.Config(), config)
		if err != nil {
			t.Errorf("%s: the handshake fails: %v", tt.name, err)
			continue
		}
		v := s.VerifyClient(&state)
		if v.String() != tt.want || v.RejectStatus != tt.status {
			t.Errorf("%s: %s with %d, want %s with %d", tt.name, v, v.RejectStatus, tt.want, tt.status)
		}
		if (v.LogText() != "") != (tt.status != 0) {
			t.Errorf("%s: status %d with log text %q", tt.name, v.RejectStatus, v.LogText())
		}
	}
}

// TestVerifyDepth expects nginx's results for each combination of trusted CAs, sent chain and depth.
func TestVerifyDepth(t *testing.T) {
	t.Parallel()
	root := newTestCA(t, "root")
	middle := root.newIntermediate("middle")
	deep := middle.newIntermediate("deep")
	direct, _ := root.issue(leafOptions{name: "direct"})
	below, _ := middle.issue(leafOptions{name: "below"})
	far, _ := deep.issue(leafOptions{name: "far"})
	r := root.cert
	m := middle.cert
	d := deep.cert
	const good, noLocal, noIssuer = "SUCCESS", "FAILED:unable to get local issuer certificate", "FAILED:unable to get issuer certificate"
	type list = []*x509.Certificate
	tests := []struct {
		trusted, sent list
		want          [3]string // at depths 0, 1, 2
	}{
		{list{r}, list{direct}, [3]string{good, good, good}},
		{list{r}, list{below, m}, [3]string{noLocal, good, good}},
		{list{r}, list{far, d, m}, [3]string{noLocal, noLocal, good}},
		{list{m, r}, list{below}, [3]string{noIssuer, good, good}},
		{list{m, r}, list{below, m}, [3]string{noIssuer, good, good}},
		{list{m, r}, list{far, d}, [3]string{noLocal, noIssuer, good}},
		{list{d, m, r}, list{far}, [3]string{noIssuer, noIssuer, good}},
		{list{m}, list{below}, [3]string{noIssuer, noIssuer, noIssuer}}, // a chain cannot end at an intermediate
		{list{d, r}, list{far, d, m}, [3]string{noIssuer, noIssuer, noIssuer}},
		{list{below, r}, list{below, m}, [3]string{noLocal, good, good}},
	}
	for i, tt := range tests {
		for depth, want := range tt.want {
			s := newServer(t, ServerOptions{
				KeyPairs: []KeyPair{testKeyPair("ec.crt", "ec-sec1.key")}, ClientVerify: VerifyOn, ClientCAFile: writeCertFile(t, tt.trusted...),
				VerifyDepth: depth,
			})
			if got := s.VerifyClient(&tls.ConnectionState{PeerCertificates: tt.sent}).String(); got != want {
				t.Errorf("%d: %s at depth %d: %s, want %s", i, tt.sent[0].Subject.CommonName, depth, got, want)
			}
		}
	}
}

func TestVerificationMessages(t *testing.T) {
	t.Parallel()
	tests := []struct {
		v    VerifyResult
		want string
	}{
		{VerifyResult{RejectStatus: StatusNoCert}, "client sent no required SSL certificate"},
		{VerifyResult{CertPresent: true, ErrorCode: 10, Reason: verifyErrorText(10), RejectStatus: StatusCertError},
			"client SSL certificate verify error: (10:certificate has expired)"},
		{VerifyResult{CertPresent: true}, ""},
	}
	for _, tt := range tests {
		if got := tt.v.LogText(); got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
	if got := verifyErrorText(9999); got != "unknown certificate verification error 9999" {
		t.Errorf("an unknown number: %q", got)
	}
}
