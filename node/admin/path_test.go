package admin

import (
	"fmt"
	"maps"
	"net/url"
	"testing"
)

func TestMatchPath(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ pattern, path, want string }{
		{"/", "/", "map[] true"},
		{"/a", "/a/", "map[] false"},
		{"/a/{x}", "/a/b%2Fc", "map[x:b/c] true"},
		{"/a/{x}", "/a/", "map[] false"},
		{"/a/{x}", "/b/c", "map[] false"},
		{"/a/{x...}", "/a/b/c", "map[x:b/c] true"},
		{"/a/{x...}", "/a", "map[x:] true"},
	} {
		if got := fmt.Sprint(MatchPath(c.pattern, SplitPath(c.path))); got != c.want {
			t.Errorf("%s on %s: got %s, want %s", c.pattern, c.path, got, c.want)
		}
	}
}

// FuzzTarget checks that a parameter arrives as the client gave it, whether it is in the path or in the query string.
func FuzzTarget(f *testing.F) {
	for _, seed := range []string{"a", "unix:/run/a b", "#1", "?", "%2F", "..", "[::1]:80", "\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		if value == "" {
			return
		}
		sent := Params{"x": value, "y": value}
		u, err := url.ParseRequestURI(sent.Target("/a/{x}"))
		if err != nil {
			t.Fatal(err)
		}
		got, ok := MatchPath("/a/{x}", SplitPath(u.EscapedPath()))
		if !ok || got.AddQuery(u.RawQuery, []string{"y"}) != nil || !maps.Equal(got, sent) {
			t.Errorf("%q arrives as %q", sent, got)
		}
	})
}
