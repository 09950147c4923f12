package certs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/store/storetest"
	"github.com/weir-lb/weir/node/transport"
)

func TestDocumentFormats(t *testing.T) {
	t.Parallel()
	log := storetest.NewLog(t)
	pair := generate(t, "a.test")
	write, err := PutCertificate("a", pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	status := Status{Issuer: "ca", Names: []string{"a.test"}, NextRenewal: at, LastError: "e", LastErrorAt: at, Failures: 2}
	commit(t, log.NewNode(nil), write, PutStatus("a", status), PutStatus("empty", Status{}), RequestRenewal("a"))

	storedPair := fmt.Sprintf(`{"version":1,"chain":%q,"key":%q}`, pair.Certificate, pair.Key)
	const storedStatus = `{"version":1,"issuer":"ca","names":["a.test"],"next_renewal":"2026-01-01T00:00:00Z",` +
		`"last_error":"e","last_error_at":"2026-01-01T00:00:00Z","failures":2}`
	log.Expect("cert/pair/a", storetest.Stored{Data: storedPair, Confidential: true, Backup: true})
	log.Expect("cert/status/a", storetest.Stored{Data: storedStatus})
	log.Expect("cert/status/empty", storetest.Stored{Data: `{"version":1}`})
	log.Expect("cert/renew/a", storetest.Stored{Data: `{"version":1}`})
}

func TestUnreadableCertificateErrors(t *testing.T) {
	t.Parallel()
	log := storetest.NewLog(t)
	s := log.NewNode(nil)
	storetest.Put(t, s, "cert/pair/newer", `{"version":2}`)
	storetest.Put(t, s, "cert/pair/invalid", `{`)
	put(t, log.NewNode(transport.NewSecret()), "encrypted", "a.test")
	for id, want := range map[string]string{
		"newer":     `stored document "cert/pair/newer": format version 2 is newer than this binary supports; upgrade weir`,
		"invalid":   `stored document "cert/pair/invalid": unexpected end of JSON input`,
		"encrypted": `cannot decrypt replicated document "cert/pair/encrypted": it was encrypted with another cluster secret`,
	} {
		if _, err := GetCertificate(s, id); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
