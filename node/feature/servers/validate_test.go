package servers

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
)

// FuzzAddServerRequest checks that any body is either rejected or decoded strictly, and that decoded parameters round-trip through
// their text form.
func FuzzAddServerRequest(f *testing.F) {
	for _, seed := range []string{`{"server":"a:80","weight":2,"backup":true}`, `{"server":"a","route":"a b"}`, `[]`, `{"a":1}`, "", `{}{}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var s AddServerRequest
		if admin.DecodeJSON(body, &s) != nil || s.Validate() != nil {
			return
		}
		words := s.Args()
		again, err := config.ParseParams(words)
		if err != nil || !slices.Equal(again.Args(), words) {
			t.Errorf("%q: %q, %v", words, again.Args(), err)
		}
	})
}
