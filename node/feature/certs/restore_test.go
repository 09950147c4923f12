package certs

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

// validity is a period in hours from now.
type validity struct{ from, to int }

// issue returns a self-signed certificate for a.test.
func issue(t *testing.T, v validity) *tls.Certificate {
	t.Helper()
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		DNSNames:     []string{"a.test"},
		NotBefore:    time.Now().Add(time.Duration(v.from) * time.Hour),
		NotAfter:     time.Now().Add(time.Duration(v.to) * time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func putIssued(t *testing.T, s *store.Store, id string, v validity) {
	t.Helper()
	chain, key, err := tlsconfig.EncodeKeyPair(issue(t, v))
	if err != nil {
		t.Fatal(err)
	}
	w, err := PutCertificate(id, chain, key)
	if err != nil {
		t.Fatal(err)
	}
	commit(t, s, w)
}

func TestRestoreKeepsValidLaterCertificate(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		saved, current validity
		restored       bool
	}{
		"expired in the backup":   {validity{-9, -1}, validity{-2, 5}, false},
		"older in the backup":     {validity{-9, 1}, validity{-2, 5}, false},
		"older but longer-lived":  {validity{-9, 90}, validity{-2, 5}, false},
		"later but expired":       {validity{-2, -1}, validity{-9, 5}, false},
		"later in the backup":     {validity{-2, 5}, validity{-9, 1}, true},
		"the current has expired": {validity{-9, 5}, validity{-2, -1}, true},
	} {
		l := storetest.NewLog(t)
		s := l.NewNode(nil)
		putIssued(t, s, "a", c.saved)
		archive, err := s.Export(l.State())
		if err != nil {
			t.Fatal(err)
		}
		putIssued(t, s, "a", c.current)
		plan, err := s.PlanImport(archive)
		if err != nil {
			t.Fatal(err)
		}
		warnings, err := keepLaterCertificates(s, plan, time.Now())
		if restored := len(plan.Batches()) > 0; err != nil || restored != c.restored || (warnings == nil) != restored {
			t.Errorf("%s: restored: %v, warnings: %q, error: %v", name, restored, warnings, err)
		}
	}
}

func TestRestoreSkipsRevokedCertificate(t *testing.T) {
	t.Parallel()
	l := storetest.NewLog(t)
	s := l.NewNode(nil)
	putIssued(t, s, "revoked", validity{-1, 5})
	putIssued(t, s, "removed", validity{-1, 5})
	archive, err := s.Export(l.State())
	if err != nil {
		t.Fatal(err)
	}
	writes, err := RecordRevocation(s, "revoked")
	if err != nil {
		t.Fatal(err)
	}
	commit(t, s, slices.Concat(writes, DeleteCertificate("revoked"), DeleteCertificate("removed"))...)
	plan, err := s.PlanImport(archive)
	if err != nil {
		t.Fatal(err)
	}
	warnings, err := skipRevokedCertificates(s, plan)
	for _, batch := range plan.Batches() {
		commit(t, s, batch...)
	}
	if got := IDs(s); err != nil || len(warnings) != 1 || !slices.Equal(got, []string{"removed"}) || s.Count(revocationDocumentPrefix) != 1 {
		t.Errorf("restored %q; warnings: %q, error: %v", got, warnings, err)
	}
}

func TestServedRevokedCertificateIsAProblem(t *testing.T) {
	t.Parallel()
	now := time.Now()
	c := Info{File: "managed:a", NotBefore: now, NotAfter: now.Add(time.Hour), State: State{Source: SourceACME, Revoked: true, LastError: "no CA"}}
	if got := ProblemsOf(now, []Info{c}); len(got) != 1 || got[0].Severity != admin.Critical || !strings.Contains(fmt.Sprint(got), "revoked") {
		t.Errorf("problems: %+v", got)
	}
}
