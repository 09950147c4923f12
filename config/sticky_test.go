package config

import (
	"reflect"
	"testing"
)

func TestStickyModuleSyntax(t *testing.T) {
	t.Parallel()
	load := func(args string) Sticky {
		cfg, err := loadText("http { upstream u { server 127.0.0.1; sticky " + args + "; } }")
		if err != nil {
			t.Fatal(args, err)
		}
		return cfg.HTTP.Upstreams[0].Sticky
	}
	for module, plus := range map[string]string{
		"":       "cookie route path=/",
		"secure": "cookie route path=/ secure",
		"name=id domain=.a.test path=/app expires=1h hash=sha1 httponly": "cookie id domain=.a.test path=/app expires=1h httponly",
	} {
		if got, want := load(module), load(plus); !reflect.DeepEqual(got, want) {
			t.Errorf("sticky %s: got %+v, want %+v", module, got, want)
		}
	}
}
