package hostsfile

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/host"
)

func TestLookupSeesAChangeAtOnce(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(path, []byte("# 10.0.0.9 app\n10.0.0.2 web App. # db\r\n::2\tapp\nbad app\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	written := time.Now()
	synctest.Test(t, func(t *testing.T) {
		r := NewResolver(host.Host{}, time.Second)
		r.path = path
		<-time.After(time.Until(written))
		r.lookupNetIP = func(context.Context, string, string) ([]netip.Addr, error) {
			if time.Since(written) < netCacheTime-time.Second {
				return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil // from the old file
			}
			return []netip.Addr{netip.MustParseAddr("10.0.0.3")}, nil
		}
		for _, c := range []struct{ host, want string }{{"app", "[10.0.0.2 ::2]"}, {"db", "[10.0.0.3]"}, {"app", "[10.0.0.3]"}} {
			if addrs, err := r.Lookup(t.Context(), c.host); fmt.Sprint(addrs) != c.want || err != nil {
				t.Errorf("%s: got %v and %v, want %s", c.host, addrs, err, c.want)
			}
		}
	})
}

func FuzzFindAddrs(f *testing.F) {
	f.Add("127.0.0.1 localhost # comment\n::ffff:10.0.0.1 a b.\n", "B")
	f.Fuzz(func(t *testing.T, text, host string) {
		for _, addr := range findAddrs(text, host) {
			if !addr.IsValid() || addr.Is4In6() {
				t.Errorf("got the address %v", addr)
			}
		}
	})
}
