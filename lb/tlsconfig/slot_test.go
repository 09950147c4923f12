package tlsconfig

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"
)

// TestSplitCertificatesAreSelectedByName covers a server whose names are spread over several managed certificates.
func TestSplitCertificatesAreSelectedByName(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	m := NewManagedStore(nil)
	var pairs []KeyPair
	for _, id := range []string{"managed:third", "managed:second", "managed:first"} {
		pairs = append(pairs, KeyPair{Certificate: id, Key: id})
	}
	s := newServer(t, ServerOptions{KeyPairs: pairs, FileLoader: &FileLoader{ManagedCerts: m}})
	install := func(id string, validFor time.Duration, names ...string) {
		_, chain, key := ca.issuePEM(leafOptions{name: id, dnsNames: names, end: time.Now().Add(validFor)})
		must(t, m.Install(id, chain, key))
	}
	check := func(state string, wantBySNI map[string]string) {
		t.Helper()
		for sni, want := range wantBySNI {
			if got := servedName(t, s, sni); !strings.Contains(got, want) {
				t.Errorf("%s, SNI %q: got %s, want %s", state, sni, got, want)
			}
		}
	}

	// The previous certificate expires last, so only a server that looks at its own certificates first avoids it.
	install("previous", 2*time.Hour, "a.test", "b.test", "c.test")
	check("none issued", map[string]string{"a.test": "previous", "c.test": "previous", "x.d.test": "has not been issued"})
	install("second", time.Hour, "b.test")
	check("one issued", map[string]string{"a.test": "previous", "b.test": "second", "c.test": "previous", "": "second"})
	install("first", time.Hour, "a.test")
	check("two issued", map[string]string{"a.test": "first", "b.test": "second", "c.test": "previous"})
	install("third", time.Hour, "c.test", "*.d.test")
	install("other server", time.Hour, "other.test")
	check("all issued", map[string]string{
		"a.test": "first", "b.test": "second", "C.Test": "third", "x.d.test": "third", "other.test": "first", "": "first",
	})
}

// TestLastCertificateFileOfAKeyTypeWins checks nginx's rule, by which the name plays no part.
func TestLastCertificateFileOfAKeyTypeWins(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	var pairs []KeyPair
	for _, name := range []string{"a.test", "b.test"} {
		leaf, key := ca.issue(leafOptions{name: name, dnsNames: []string{name}})
		pairs = append(pairs, writeKeyPair(t, key, leaf))
	}
	if got := servedName(t, newServer(t, ServerOptions{KeyPairs: pairs}), "a.test"); got != "b.test" {
		t.Errorf("got %s, want b.test", got)
	}
}

func TestPreviousCertificateStandsInForManagedOne(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	m := NewManagedStore(nil)
	s := newServer(t, ServerOptions{KeyPairs: []KeyPair{{"managed:new", "managed:new"}}, FileLoader: &FileLoader{ManagedCerts: m}})
	check := func(sni, want string) {
		t.Helper()
		if got := servedName(t, s, sni); got != want {
			t.Errorf("SNI %q: got %s, want %s", sni, got, want)
		}
	}
	var previous []*tls.Certificate
	for _, name := range []string{"a.test", "b.test"} {
		_, chain, key := ca.issuePEM(leafOptions{name: name, dnsNames: []string{name}})
		c, err := ParseKeyPair(chain, key)
		must(t, err)
		previous = append(previous, c)
	}
	m.SetPrevious("new", previous)
	check("a.test", "a.test")
	check("b.test", "b.test")
	check("", "b.test")

	_, chain, key := ca.issuePEM(leafOptions{name: "new", dnsNames: []string{"a.test", "c.test"}})
	must(t, m.Install("new", chain, key))
	check("a.test", "a.test")
	check("c.test", "new")
	m.SetPrevious("new", nil)
	check("a.test", "new")
}
