package identity

import (
	"crypto/x509"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
	"github.com/weir-lb/weir/node/transport"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pinOf(t *testing.T, s *store.Store) string {
	t.Helper()
	identity, err := createOnce(t.Context(), s)
	check(t, err)
	return identity.pin()
}

func rotatedPin(t *testing.T, s *store.Store, requestID string) string {
	t.Helper()
	identity, _, err := rotate(t.Context(), s, requestID)
	check(t, err)
	return identity.pin()
}

func TestIdentityIsCreatedOnceAndEncrypted(t *testing.T) {
	log := storetest.NewLog(t)
	secret := transport.NewSecret()
	first := pinOf(t, log.NewNode(secret))
	log.NoQuorum.Store(true)
	if second := pinOf(t, log.NewNode(secret)); second != first || len(first) != len("sha256:")+64 {
		t.Errorf("the nodes have %q and %q", first, second)
	}
	if doc := log.State().Document(document.Key); !doc.Encrypted || !doc.Backup {
		t.Errorf("encrypted: %v, in backups: %v", doc.Encrypted, doc.Backup)
	}
}

func TestRetriedRotationAppliesOnce(t *testing.T) {
	s := storetest.New(t)
	first := pinOf(t, s)
	second := rotatedPin(t, s, "a")
	if second == first || rotatedPin(t, s, "a") != second || rotatedPin(t, s, "b") == second {
		t.Error("each request must replace the identity exactly once")
	}
}

func TestRotationReplacesDamagedButNotNewerIdentity(t *testing.T) {
	s := storetest.New(t)
	storetest.Put(t, s, document.Key, `{"version":1,"certificate":"AAAA"}`)
	if _, err := createOnce(t.Context(), s); err == nil {
		t.Error("a damaged identity was accepted or silently replaced")
	}
	rotatedPin(t, s, "a")
	storetest.Put(t, s, document.Key, `{"version":2}`)
	_, _, err := rotate(t.Context(), s, "b")
	if _, isNewer := store.NewerVersion(err); !isNewer {
		t.Errorf("got %v", err)
	}
}

func TestRestoreBringsBackOnlyIdentitiesThatWereNotRotatedOut(t *testing.T) {
	log := storetest.NewLog(t)
	original := log.NewNode(nil)
	backUp := func() *store.Archive {
		archive, err := original.Export(log.State())
		check(t, err)
		return archive
	}
	pinOf(t, original)
	beforeLeak := backUp()
	current := rotatedPin(t, original, "a")
	afterLeak := backUp()

	rebuilt := storetest.New(t)
	pinOf(t, rebuilt)
	for i, step := range []struct {
		archive *store.Archive
		warning string
	}{{afterLeak, "clients need the pin " + current}, {afterLeak, ""}, {beforeLeak, "was kept"}, {nil, ""}} {
		plan, err := rebuilt.PlanImport(step.archive)
		check(t, err)
		warnings, err := adjustRestore(rebuilt, plan)
		check(t, err)
		for _, writes := range plan.Batches() {
			_, err := rebuilt.Write(t.Context(), writes...)
			check(t, err)
		}
		text := strings.Join(warnings, "")
		if pinOf(t, rebuilt) != current || !strings.Contains(text, step.warning) || (text == "") != (step.warning == "") {
			t.Errorf("restore %d: pin %s, warnings %q", i, pinOf(t, rebuilt), warnings)
		}
	}
}

func TestCertificateNamesTheNodeAndIgnoresClocks(t *testing.T) {
	i := &issuer{store: storetest.New(t), hostNames: []string{"LB1", "größe"}}
	local := netip.MustParseAddr("192.0.2.1")
	if _, err := i.certificate(i.namesFor(local, "")); !errors.Is(err, errNoIdentity) {
		t.Fatalf("without an identity: %v", err)
	}
	names := map[string]bool{
		"192.0.2.1": true, "lb1": true, "lb1.example.com": true, "localhost": true, "::1": true,
		"192.0.2.2": false, "lb10.example.com": false, "example.com": false,
	}
	for _, requestID := range []string{"a", "b"} {
		pin := rotatedPin(t, i.store, requestID)
		for name, want := range names {
			chain, err := i.certificate(i.namesFor(local, name))
			check(t, err)
			leaf, err := x509.ParseCertificate(chain.Certificate[0])
			check(t, err)
			ca, err := x509.ParseCertificate(chain.Certificate[1])
			check(t, err)
			roots := x509.NewCertPool()
			roots.AddCert(ca)
			for _, years := range []int{-10, 100} {
				_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name, CurrentTime: time.Now().AddDate(years, 0, 0)})
				if (err == nil) != want || Pin(ca) != pin {
					t.Errorf("%s in %d years: %v, pin %s", name, years, err, Pin(ca))
				}
			}
		}
	}
}
