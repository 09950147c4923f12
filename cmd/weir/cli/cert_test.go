package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/feature/certs"
)

func TestCertificateTable(t *testing.T) {
	t.Parallel()
	day := func(n int) time.Time { return time.Date(2027, 1, n, 12, 0, 0, 0, time.Local) }
	type state = certs.State
	var out strings.Builder
	writeCertificates(&out, []certs.Info{
		{File: "managed:a-0123abcd", Names: []string{"a", "b", "c", "d"}, Issuer: "E7", NotAfter: day(20),
			State: state{Source: "acme", NextRenewal: day(11), LastError: "refused\x1b[31m\n", LastErrorAt: day(9)}},
		{File: "managed:e-0123abcd", Names: []string{"e"}, Issuer: "ca", State: state{Source: "acme", Pending: true, Renewing: true}},
		{File: "managed:shop", Names: []string{"shop"}, Issuer: "R12", NotAfter: day(20), State: state{Source: "added"}},
		{File: "/old.pem", Names: []string{"old"}, Issuer: "R3", NotAfter: day(1), State: state{Source: "file"}},
	}, day(10))
	const want = `CERTIFICATE  SOURCE  NAMES     ISSUER  EXPIRES           NEXT RENEWAL      STATE
a-0123abcd   acme    a,b,c,+1  E7      2027-01-20 12:00  2027-01-11 12:00  renewal failed
e-0123abcd   acme    e         ca      -                 requested         pending
shop         added   shop      R12     2027-01-20 12:00  -                 valid
/old.pem     file    old       R3      2027-01-01 12:00  -                 expired
a-0123abcd: last error at 2027-01-09 12:00: refused\x1b[31m\n
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out.String(), want)
	}
}
