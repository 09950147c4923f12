package directives

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// A client without a cookie gets a unique one and keeps it until it is reset.
func TestNewUserID(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, fixture.Site(`userid on; location / { return 200 $uid_set; } location /v1 { userid v1; userid_service 7; return 200 ok; }
		location /reset { set $uid_reset log; return 200 $uid_got; }`))
	visit := func(path, cookie string) (id, body string) {
		c := b.Dial(fixture.Addr)
		c.Send("GET " + path + " HTTP/1.1\r\nHost: a\r\nCookie: " + cookie + "\r\n\r\n")
		r := c.ReadResponse()
		for _, f := range r.Headers {
			if value, ok := strings.CutPrefix(f, "Set-Cookie: "); ok {
				id, _ = strings.CutSuffix(value, "; path=/")
			}
		}
		return id, r.Body
	}
	decode := func(cookie string) []byte {
		id, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(cookie, "uid="))
		if err != nil || len(id) != 16 {
			t.Fatalf("%q: %v", cookie, err)
		}
		return id
	}
	first, body := visit("/", "")
	second, _ := visit("/", "uid=short")
	id := decode(first)
	at := time.Unix(int64(binary.BigEndian.Uint32(id[4:])), 0)
	if string(id[:4]) != "\x7f\x00\x00\x01" || time.Since(at).Abs() > time.Minute ||
		id[15] != 2 || first == second || !strings.HasPrefix(body, "uid=0100007F") {
		t.Errorf("%q, %q, %q", first, second, body)
	}
	if again, _ := visit("/", first); again != "" {
		t.Errorf("%q was replaced by %q", first, again)
	}
	third, body := visit("/reset", first)
	if third == "" || third == first || !strings.HasPrefix(body, "uid=0100007F") || !strings.Contains(b.Errors.String(), `userid cookie "`+body+`" was reset`) {
		t.Errorf("after $uid_reset %q, %q", third, body)
	}
	old, _ := visit("/v1", "")
	if id := decode(old); binary.LittleEndian.Uint32(id) != 7 || id[12] != 1 {
		t.Errorf("v1: %x", id)
	}
}
