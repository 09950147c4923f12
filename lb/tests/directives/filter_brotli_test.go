package directives

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
)

func TestBrotliWindow(t *testing.T) {
	fixture.ForEachProtocol(t, func(t *testing.T, start func(string, string) *fixture.SiteClient) {
		c := start("", `root .; brotli on; brotli_types *; location /1k { brotli_window 1k; } location /1m { brotli_window 1m; }`)
		for path, file := range map[string]struct{ size, bits int }{
			"/default": {2 << 20, 16}, "/1k": {2 << 20, 10}, "/1m": {2 << 20, 20}, "/1m-medium": {200_000, 18}, "/1m-small": {2700, 16},
		} {
			c.Write(path, strings.Repeat("x", file.size))
			resp, body, err := c.Send("GET", path, nil, "Accept-Encoding: br")
			if err != nil || resp.Header.Get("Content-Encoding") != "br" {
				t.Fatal(resp, err)
			}
			bits := 16 // WBITS, RFC 7932, 9.1
			if first := int(body[0]); first&0xf == 1 {
				bits = 8 + first>>4&7
			} else if first&1 == 1 {
				bits = 17 + first>>1&7
			}
			if bits != file.bits {
				t.Errorf("%s: window of %d bits, want %d", path, bits, file.bits)
			}
		}
	})
}
