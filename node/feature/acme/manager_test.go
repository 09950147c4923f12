package acme

import (
	"bytes"
	"encoding/base64"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

// loadConfig loads a configuration with one certificate. No test here contacts its CA.
func loadConfig(issuer string, files map[string]string) (*Config, error) {
	read := func(name string) ([]byte, error) {
		if name == config.DefaultFile {
			return []byte("http { acme_issuer ca { uri https://127.0.0.1:1/; " + issuer + " } server { listen 80; } " +
				"server { listen 443 ssl; server_name a.test; ssl_certificate auto; } }"), nil
		}
		if text, ok := files[name]; ok {
			return []byte(text), nil
		}
		return nil, &os.PathError{Op: "open", Path: name, Err: os.ErrNotExist}
	}
	cfg, err := config.Load(config.Options{ReadFile: read})
	if err != nil {
		return nil, err
	}
	return NewConfig(host.Host{}, cfg, read)
}

func newTestManager(t *testing.T, issuer string, cluster Cluster) *Manager {
	t.Helper()
	cfg, err := loadConfig(issuer, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := storetest.New(t)
	m := NewManager(Options{Store: s, Responder: NewResponder(s), Cluster: cluster, ClientPortsOpen: func() bool { return true }})
	m.SetConfig(cfg)
	return m
}

func mustWrite(t *testing.T, s *store.Store, writes ...store.Write) {
	t.Helper()
	if _, err := s.Write(t.Context(), writes...); err != nil {
		t.Error(err)
	}
}

func TestIssuerFileErrors(t *testing.T) {
	t.Parallel()
	files := map[string]string{"/text": "key = 1", "/empty": "\n"}
	for issuer, want := range map[string]string{
		"external_account_key id /text;": `"external_account_key": the secret must consist of a base64-encoded key and nothing else`,
		"dns_update a key=k secret=/empty;": `read the TSIG secret of "dns_update": ` +
			`the secret must consist of a base64-encoded key and nothing else`,
		"external_account_key id U0VDUkVUU0VDUkVUU0VDUkVU;": "/(hidden)",
		"account_key /text;":                    `"/text"`,
		"ssl_trusted_certificate /missing.crt;": `"/missing.crt"`,
	} {
		if _, err := loadConfig(issuer, files); err == nil || !strings.Contains(err.Error(), want) || !strings.HasSuffix(err.Error(), "weir.conf:1") {
			t.Errorf("%s: got %v, want %s and the position", issuer, err, want)
		}
	}
}

func TestResponderFollowsTheStore(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	r := NewResponder(s)
	o := &order{Challenges: []challenge{
		{config.ChallengeHTTP01, "a.test", "t1", "t1.key"}, {config.ChallengeTLSALPN01, "192.0.2.1", "t2", "t2.key"},
		{config.ChallengeDNS01, "a.test", "t3", "t3.key"}, {config.ChallengeDNS01, "a.test", "t4", "t4.key"}, {config.ChallengeDNS01, "b.test", "t5", "t5.key"},
	}}
	for _, current := range []*order{nil, o, nil} {
		mustWrite(t, s, current.toStoreWrite("id"))
		got := []bool{
			string(r.HTTP01Response([]byte("t1"))) == "t1.key", r.TLSALPN01Certificate("1.2.0.192.in-addr.arpa") != nil,
			len(r.DNS01TXTValues("_acme-challenge.a.test.", "lb.test.")) == 2, len(r.DNS01TXTValues("_acme-challenge.lb.test.", "lb.test.")) == 3,
		}
		if slices.Contains(got, current == nil) {
			t.Errorf("order stored: %v; answered: %v", current != nil, got)
		}
		if r.HTTP01Response([]byte("t2")) != nil || r.TLSALPN01Certificate("a.test") != nil || r.DNS01TXTValues("a.test.", "lb.test.") != nil {
			t.Error("a challenge is answered by another type or name")
		}
	}
}

func newTestJob(t *testing.T, m *Manager) (*certificateJob, error) {
	cfg := m.config.Load()
	conf := cfg.source.ACMECertificates[0]
	j := &certificateJob{manager: m, store: m.opts.Store, conf: conf, issuer: cfg.issuers[conf.Issuer]}
	return j, j.load(t.Context())
}

func TestOnlyOneLeaderPlacesTheOrder(t *testing.T) {
	t.Parallel()
	m := newTestManager(t, "", nil)
	first, err := newTestJob(t, m)
	second, err2 := newTestJob(t, m)
	if err := errors.Join(err, err2, first.commit(t.Context())); err != nil {
		t.Fatal(err)
	}
	if _, err := second.resumeOrPlaceOrder(t.Context(), newCASession(second.issuer, "")); !errors.Is(err, store.ErrConflict) {
		t.Errorf("got %v, want a conflict before any request to the CA", err)
	}
}

func TestSelectChallenge(t *testing.T) {
	t.Parallel()
	j, err := newTestJob(t, newTestManager(t, "", nil))
	if err != nil {
		t.Fatal(err)
	}
	const http01, alpn = config.ChallengeHTTP01, config.ChallengeTLSALPN01
	for _, c := range []struct {
		schedule         string
		httpStatus, want string
	}{
		{`{}`, acme.StatusPending, http01},
		{`{"rotation": 1}`, acme.StatusPending, alpn},
		{`{"rotation": 2}`, acme.StatusPending, http01},
		{`{"rotation": 1}`, acme.StatusProcessing, http01},
		{`{"rotation": 1, "validated": {"a.test": "http-01"}}`, acme.StatusPending, http01},
		{`{"validated": {"a.test": "http-01"}, "failed_validations": {"ca a.test": "http-01"}}`, acme.StatusPending, alpn},
		{`{"failed_validations": {"ca b.test": "http-01", "fallback a.test": "http-01"}}`, acme.StatusPending, http01},
	} {
		j.schedule, err = scheduleDocument("id").Decode([]byte(c.schedule))
		offered := []acme.Challenge{{Type: "dns-01"}, {Type: alpn}, {Type: http01, Status: c.httpStatus}}
		got := j.usableChallenges(j.issuer, &acme.Authorization{Identifier: identifierOf("a.test"), Challenges: offered})
		if err != nil || len(got) != 2 || got[0].Type != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

func TestRenewalsPrecedeFirstOrders(t *testing.T) {
	t.Parallel()
	s := &scheduler{Manager: newTestManager(t, "", nil), certificates: map[string]*certificateState{}}
	now := testTime(0)
	mustWrite(t, s.opts.Store, renewalSchedule{RenewAt: now.Add(-time.Second)}.toStoreWrite("old", 0))
	if renewal, first := s.nextJobTime("old", true, &issuer{}, now), s.nextJobTime("new", false, &issuer{}, now); !renewal.Before(first) || first.After(now) {
		t.Errorf("the renewal is due at %v and the first order at %v", renewal, first)
	}
}

func TestNewerDocumentsAreLeftAlone(t *testing.T) {
	t.Parallel()
	m := newTestManager(t, "", nil)
	cfg := m.config.Load()
	for _, id := range []string{cfg.source.ACMECertificates[0].ID, "removed"} {
		mustWrite(t, m.opts.Store, store.Write{Key: scheduleKeyPrefix + id, Data: []byte(`{"version": 2, "ordering": []}`)})
	}
	before := m.opts.Store.List("")
	m.deleteObsoleteCertificates(t.Context(), cfg, time.Now())
	if _, err := newTestJob(t, m); err == nil || !strings.Contains(err.Error(), "newer weir") || !slices.Equal(before, m.opts.Store.List("")) {
		t.Errorf("got %v and %v, want a refusal and %v", err, m.opts.Store.List(""), before)
	}
}

func TestSweepDeletesOnlyExpiredUnconfiguredCertificates(t *testing.T) {
	t.Parallel()
	m := newTestManager(t, "", nil)
	cfg := m.config.Load()
	s := m.opts.Store
	configured := cfg.source.ACMECertificates[0].ID
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "a.test")
	for _, id := range []string{configured, "removed", "uploaded"} {
		put, putErr := certs.PutCertificate(id, pair.Certificate, pair.Key)
		if err := errors.Join(err, putErr); err != nil {
			t.Fatal(err)
		}
		mustWrite(t, s, put)
	}
	mustWrite(t, s, renewalSchedule{}.toStoreWrite(configured, 0), renewalSchedule{}.toStoreWrite("removed", 0))
	m.deleteObsoleteCertificates(t.Context(), cfg, time.Now())
	if len(certs.IDs(s)) != 3 {
		t.Errorf("before expiry: %v", certs.IDs(s))
	}
	m.deleteObsoleteCertificates(t.Context(), cfg, time.Now().AddDate(10, 0, 0))
	if !slices.Equal(certs.IDs(s), []string{configured, "uploaded"}) {
		t.Errorf("after expiry: %v", certs.IDs(s))
	}
}

func TestVerifyChainChecksValidity(t *testing.T) {
	t.Parallel()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "a.test")
	key, err2 := parseKey(pair.Key)
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	for years, valid := range map[int]bool{-1: false, 0: true, 10: false} {
		if _, err := verifyChain(pair.Certificate, []string{"a.test"}, key, time.Now().AddDate(years, 0, 0)); (err == nil) != valid {
			t.Errorf("%d years later: %v", years, err)
		}
	}
}

func FuzzParseSecret(f *testing.F) {
	f.Add([]byte("\xfb\xff\xfe secret"))
	f.Add([]byte("\ufeffYQ==\r\n"))
	f.Fuzz(func(t *testing.T, secret []byte) {
		_, _ = parseSecret(secret) // must not panic
		for _, encoding := range []*base64.Encoding{base64.StdEncoding, base64.RawURLEncoding} {
			if got, err := parseSecret([]byte(encoding.EncodeToString(secret) + "\r\n")); !bytes.Equal(got, secret) {
				t.Errorf("got %q, %v", got, err)
			}
		}
	})
}

func FuzzParseRetryAfter(f *testing.F) {
	for _, seed := range []string{"120", "-1", "4294967295", "Fri, 01 Jan 2027 01:00:00 GMT", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		if got := parseRetryAfter(value, testTime(0)); got < 0 || got > maxRetryAfter {
			t.Errorf("got %v", got)
		}
	})
}
