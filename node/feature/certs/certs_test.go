package certs

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

func generate(t *testing.T, name string) selfsigned.KeyPair {
	t.Helper()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, name)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

func commit(t *testing.T, s *store.Store, writes ...store.Write) {
	t.Helper()
	if _, err := s.Write(t.Context(), writes...); err != nil {
		t.Fatal(err)
	}
}

func put(t *testing.T, s *store.Store, id, name string) {
	t.Helper()
	pair := generate(t, name)
	w, err := PutCertificate(id, pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	commit(t, s, w)
}

func TestDocuments(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	pair := generate(t, "a.test")
	if _, err := PutCertificate("a", pair.Certificate, generate(t, "b.test").Key); err == nil {
		t.Error("accepted another certificate's key")
	}
	both := slices.Concat(pair.Key, pair.Certificate)
	w, err := PutCertificate("a", both, both)
	if err != nil || !w.Encrypt || !w.IncludeInBackup {
		t.Fatalf("encrypt: %v, backup: %v, error: %v", w.Encrypt, w.IncludeInBackup, err)
	}
	next := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	commit(t, s, w, PutStatus("a", Status{NextRenewal: next, LastError: "refused"}), RequestRenewal("a"))
	if c, err := GetCertificate(s, "a"); err != nil || c.Leaf.DNSNames[0] != "a.test" ||
		!bytes.Equal(c.Chain, pair.Certificate) || !bytes.Equal(c.Key, pair.Key) {
		t.Errorf("Get: %v, %v", c, err)
	}
	if status, err := GetStatus(s, "a"); err != nil || !status.NextRenewal.Equal(next) || status.LastError != "refused" {
		t.Errorf("GetStatus: %v, %v", status, err)
	}
	if !slices.Equal(IDs(s), []string{"a"}) || RenewalRequestRevision(s, "a") == 0 {
		t.Errorf("IDs: %v, renewal request: %d", IDs(s), RenewalRequestRevision(s, "a"))
	}
	commit(t, s, DeleteCertificate("a")...)
	if c, err := GetCertificate(s, "a"); c != nil || err != nil || len(s.List("cert/")) != 0 {
		t.Errorf("after Delete: %v, %v, %v", c, err, s.List("cert/"))
	}
}

func TestInstaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := storetest.NewLog(t)
		writer := log.NewNode(nil)
		managed := tlsconfig.NewManagedStore(nil)
		installer := NewInstaller(log.NewNode(nil), managed, nil)
		want := func(name string) {
			t.Helper()
			got := ""
			if c := managed.Certificate("a"); c != nil {
				got = c.Leaf.DNSNames[0]
			}
			if got != name {
				t.Errorf("installed %q, want %q", got, name)
			}
		}
		put(t, writer, "a", "one")
		log.NoQuorum.Store(true)
		go installer.Run(t.Context())
		synctest.Wait()
		want("one")
		log.NoQuorum.Store(false)

		put(t, writer, "a", "two")
		synctest.Wait()
		want("two")
		installed := managed.Certificate("a")
		put(t, writer, "b", "other")
		synctest.Wait()
		if managed.Certificate("a") != installed {
			t.Error("an unchanged certificate was installed again")
		}

		commit(t, writer, store.Write{Key: keyPairDocumentPrefix + "a", Data: []byte(`{"version":2,"chain":[]}`)})
		synctest.Wait()
		want("two")
		if text := installer.LastError("a"); !strings.Contains(text, "newer than this binary") {
			t.Errorf("error for a newer format: %q", text)
		}

		if _, err := writer.Write(t.Context(), DeleteCertificate("a")...); err == nil {
			t.Error("a certificate in a newer format was deleted")
		}

		commit(t, writer, store.Write{Key: keyPairDocumentPrefix + "a", Delete: true})
		synctest.Wait()
		want("")
	})
}
