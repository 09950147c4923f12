package tlsconfig

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// issuePEM returns a new certificate with its chain and key as PEM text.
func (a *testCA) issuePEM(o leafOptions) (leaf *x509.Certificate, chain, key []byte) {
	leaf, signer := a.issue(o)
	chain, key, err := EncodeKeyPair(&tlsCertificate(signer, leaf, a.cert)[0])
	must(a.t, err)
	return leaf, chain, key
}

// servedName returns the common name of the certificate that s presents for an SNI name, or the server's error.
func servedName(t *testing.T, s *Server, sni string) string {
	t.Helper()
	_, state, err, _ := handshake(t, s.Config(), &tls.Config{ServerName: sni, InsecureSkipVerify: true})
	if err != nil {
		return err.Error()
	}
	return state.PeerCertificates[0].Subject.CommonName
}

// watchedServer is a server whose files a test changes and polls.
type watchedServer struct {
	*Server
	t       *testing.T
	watcher *Watcher
	now     time.Time
}

func newWatchedServer(t *testing.T, pair KeyPair) *watchedServer {
	files := &FileLoader{}
	s := newServer(t, ServerOptions{KeyPairs: []KeyPair{pair}, FileLoader: files})
	return &watchedServer{s, t, files.NewWatcher(), time.Now()}
}

// want polls twice, and checks the error and the certificate that is served then.
func (w *watchedServer) want(name, errText string) {
	w.t.Helper()
	_, first := w.watcher.poll(w.watcher.slots[0], w.now)
	_, second := w.watcher.poll(w.watcher.slots[0], w.now)
	wantError(w.t, "poll", errors.Join(first, second), errText)
	if got := servedName(w.t, w.Server, ""); got != name {
		w.t.Errorf("serving %s, want %s", got, name)
	}
}

// replaceFile gives the file a new inode, so that the change is visible however coarse the file system's clock is.
func replaceFile(t *testing.T, name string, text []byte) {
	t.Helper()
	must(t, os.WriteFile(name+".new", text, 0o600), os.Rename(name+".new", name))
}

func TestWatchedFilesAreLoadedOnceTheyMatch(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	_, chain, key := ca.issuePEM(leafOptions{name: "one"})
	pair := KeyPair{writeFile(t, chain), writeFile(t, key)}
	w := newWatchedServer(t, pair)
	w.want("one", "")

	_, chain, key = ca.issuePEM(leafOptions{name: "two"})
	must(t, os.WriteFile(pair.Certificate, chain[:len(chain)-50], 0o600))
	w.want("one", "truncated")
	must(t, os.WriteFile(pair.Certificate, chain, 0o600))
	w.want("one", "key values mismatch")
	w.want("one", "") // not read again until the retry
	must(t, os.Remove(pair.Key))
	w.want("one", "No such file")
	replaceFile(t, pair.Key, key)
	if replaced, _ := w.watcher.poll(w.watcher.slots[0], w.now); replaced {
		t.Error("files that may still be changing were loaded")
	}
	w.want("two", "")

	install := func(o leafOptions) {
		_, chain, key := ca.issuePEM(o)
		replaceFile(t, pair.Certificate, chain)
		replaceFile(t, pair.Key, key)
	}
	install(leafOptions{name: "expired", start: w.now.Add(-2 * time.Hour), end: w.now.Add(-time.Hour)})
	w.want("two", "has expired")
	install(leafOptions{name: "early", start: w.now.Add(10 * time.Second)})
	w.want("two", "is not valid until")
	w.now = w.now.Add(11 * time.Second)
	w.want("early", "")
}

// TestWatchedSymlinks swaps the links to the files, as certbot does, and the link to their directory, as Kubernetes does.
func TestWatchedSymlinks(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	link := func(target, name string) { must(t, os.Symlink(target, at("tmp")), os.Rename(at("tmp"), at(name))) }
	for _, name := range []string{"one", "two", "three"} {
		_, chain, key := ca.issuePEM(leafOptions{name: name})
		must(t, os.Mkdir(at(name), 0o700), os.WriteFile(at(name+"/crt"), chain, 0o600), os.WriteFile(at(name+"/key"), key, 0o600))
	}
	link("one", "..data")
	link("..data/crt", "crt")
	link("..data/key", "key")
	w := newWatchedServer(t, KeyPair{at("crt"), at("key")})
	link("two", "..data")
	w.want("two", "")
	link("three/key", "key")
	link("three/crt", "crt")
	w.want("three", "")
}

func TestPipesAndInlineDataAreNotWatched(t *testing.T) {
	t.Parallel()
	_, chain, key := newTestCA(t, "ca").issuePEM(leafOptions{name: "one"})
	pipe := filepath.Join(t.TempDir(), "pipe")
	must(t, syscall.Mkfifo(pipe, 0o600))
	go os.WriteFile(pipe, key, 0o600)
	files := &FileLoader{}
	newServer(t, ServerOptions{KeyPairs: []KeyPair{{writeFile(t, chain), pipe}, {"data:" + string(chain), "data:" + string(key)}}, FileLoader: files})
	if files.NewWatcher() != nil {
		t.Error("got a watcher")
	}
}

func newManagedServer(t *testing.T, m *ManagedStore, id string, o ServerOptions) *Server {
	o.KeyPairs = []KeyPair{{"managed:" + id, "managed:" + id}}
	o.FileLoader = &FileLoader{ManagedCerts: m}
	return newServer(t, o)
}

func TestManagedCertificates(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	m := NewManagedStore(nil)
	s := newManagedServer(t, m, "shop", ServerOptions{}).WithALPN("h2")
	install := func(id string, o leafOptions) {
		_, chain, key := ca.issuePEM(o)
		must(t, m.Install(id, chain, key))
	}
	want := func(sni, name string) {
		t.Helper()
		if got := servedName(t, s, sni); !strings.HasPrefix(got, name) {
			t.Errorf("%s: got %s, want %s", sni, got, name)
		}
	}
	const pending = `certificate "shop" has not been issued`
	want("a.test", pending)
	install("expired", leafOptions{name: "expired", dnsNames: []string{"a.test", "b.test"}, end: time.Now().Add(-time.Minute)})
	install("previous", leafOptions{name: "previous", dnsNames: []string{"a.test"}})
	want("a.test", "previous")
	want("b.test", pending)
	install("shop", leafOptions{name: "one"})
	want("a.test", "one")
	_, chain, _ := ca.issuePEM(leafOptions{name: "two"})
	_, _, key := ca.issuePEM(leafOptions{name: "other"})
	wantError(t, "another key", m.Install("shop", chain, key), "key values mismatch")
	want("a.test", "one")
	m.Remove("shop")
	want("b.test", pending)
}

// TestReplacementKeepsSessionsAndGetsItsOwnStaple checks that the OCSP response of a certificate is never stapled to its replacement.
func TestReplacementKeepsSessionsAndGetsItsOwnStaple(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	m := NewManagedStore(nil)
	client := NewOCSPClient(func(string) {}, nil)
	client.Close() // the test supplies the responses
	install := func() (response []byte) {
		leaf, chain, key := ca.issuePEM(leafOptions{name: "site"})
		response, err := ocsp.CreateResponse(ca.cert, ca.cert, ocsp.Response{SerialNumber: leaf.SerialNumber, IssuerHash: crypto.SHA1,
			ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(time.Hour)}, ca.key)
		stapler := client.staplerFor(leaf, ca.cert, "http://127.0.0.1:1")
		stapler.nextRenewal.Store(time.Now().Add(time.Hour).Unix())
		must(t, err, stapler.acceptResponse(response), m.Install("site", chain, key))
		return response
	}
	stapled := func(s *Server) string { return string(certificateFor(s, &tls.ClientHelloInfo{}).OCSPStaple) }
	first := install()
	online := newManagedServer(t, m, "site", ServerOptions{
		TicketKeys: NewTicketKeys(),
		Stapling:   StaplingOptions{Client: client, ResponderURL: "http://127.0.0.1:1"},
	})
	fromFile := newManagedServer(t, m, "site", ServerOptions{Stapling: StaplingOptions{Client: client, ResponseFile: writeFile(t, first)}})
	if stapled(online) != string(first) || stapled(fromFile) != string(first) {
		t.Error("the first response is not stapled")
	}
	browser := &tls.Config{ServerName: "site", InsecureSkipVerify: true, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	handshake(t, online.Config(), browser)
	if second := install(); stapled(online) != string(second) || stapled(fromFile) != "" {
		t.Errorf("after the replacement: own response stapled: %v; bytes stapled from the file: %d", stapled(online) == string(second), len(stapled(fromFile)))
	}
	if state, _, err, _ := handshake(t, online.Config(), browser); err != nil || !state.DidResume {
		t.Errorf("the session was not resumed: %v", err)
	}
}

func TestSelectingACertificateDoesNotAllocate(t *testing.T) {
	_, chain, key := newTestCA(t, "ca").issuePEM(leafOptions{name: "one"})
	s := newServer(t, ServerOptions{KeyPairs: []KeyPair{{writeFile(t, chain), writeFile(t, key)}}})
	hello := &tls.ClientHelloInfo{}
	if n := testing.AllocsPerRun(100, func() { s.ACMEChallengeServer(hello); certificateFor(s, hello) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func certificateFor(s *Server, hello *tls.ClientHelloInfo) *tls.Certificate {
	c, _ := s.config.GetCertificate(hello)
	return c
}
