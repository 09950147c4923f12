package protocols

import (
	"crypto/tls"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

func TestLastCertificateOfATypeIsServed(t *testing.T) {
	t.Parallel()
	for _, last := range []string{"last", "$name"} {
		b := lbtest.New(t)
		fixture.WriteKeyPair(t, b, "first", fixture.ECKey(t))
		fixture.WriteKeyPair(t, b, "last", fixture.ECKey(t))
		fixture.Reload(t, b, `events {} http { map "" $name { default last; } server { listen 127.0.0.1:8443 ssl;
			ssl_certificate first.crt; ssl_certificate_key first.key; ssl_certificate `+last+`.crt; ssl_certificate_key `+last+`.key; } }`)
		c, err := b.Dial("127.0.0.1:8443").TLS(&tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		want, err := tls.LoadX509KeyPair(filepath.Join(b.Dir, "last.crt"), filepath.Join(b.Dir, "last.key"))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Conn.(*tls.Conn).ConnectionState().PeerCertificates[0]; !got.Equal(want.Leaf) {
			t.Errorf("%s: got the certificate of %v", last, got.Subject)
		}
	}
}
