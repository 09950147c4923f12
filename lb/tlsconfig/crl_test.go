package tlsconfig

import (
	"testing"
	"time"
)

// TestVersion1CRL parses a CRL that "openssl ca -gencrl" wrote without extensions. In the file it follows the revoked
// certificate and its issuer.
func TestVersion1CRL(t *testing.T) {
	t.Parallel()
	const file = "testdata/version1.crl"
	chain, err := new(FileLoader).loadCAs(file)
	if err != nil {
		t.Fatal(err)
	}
	lists, err := new(FileLoader).loadCRLs(file)
	if err != nil {
		t.Fatal(err)
	}
	l := lists.lists[0]
	now := l.list.ThisUpdate.Add(time.Hour)
	if code := lists.checkCertificate(chain[0], chain[1], now); code != codeRevoked {
		t.Errorf("the revoked certificate: %d", code)
	}
	if code := lists.checkCertificate(chain[1], chain[1], now); code != 0 {
		t.Errorf("the other: %d", code)
	}
	l.list.RawTBSRevocationList[len(l.list.RawTBSRevocationList)-1]++
	if code := lists.checkCertificate(chain[1], chain[1], now); code != codeBadCRLSignature {
		t.Errorf("a forged list: %d", code)
	}
}
