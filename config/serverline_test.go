package config

import (
	"reflect"
	"strings"
	"testing"
)

// Server parameters are parsed and formatted in server line syntax.
func TestParseParams(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ in, out, fails string }{
		{"", "", ""},
		{"backup weight=2 fail_timeout=5s route=a=b", "weight=2 fail_timeout=5s route=a=b backup", ""},
		{"drain=off down=on resolve max_conns=0 max_fails=0 service=http slow_start=1m",
			"service=http resolve max_conns=0 max_fails=0 slow_start=1m down drain=off", ""},
		{"weight=", "", `invalid parameter "weight="`},
		{"weight=x", "", `invalid parameter "weight=x"`},
		{"weight", "", `invalid parameter "weight"`},
		{"route", "", `invalid parameter "route"`},
		{"down=maybe", "", `invalid parameter "down=maybe"`},
		{"color=red", "", `invalid parameter "color=red"`},
		{"down down", "", `duplicate parameter "down"`},
	} {
		p, err := ParseParams(strings.Fields(c.in))
		gotErr := ""
		if err != nil {
			gotErr = err.Error()
		}
		if out := strings.Join(p.Args(), " "); out != c.out || gotErr != c.fails {
			t.Errorf("%q: %q, %q", c.in, out, gotErr)
		}
	}
}

// ServerParams and OptionalParams must list their fields in the same order.
func TestParamFieldOrder(t *testing.T) {
	t.Parallel()
	params := reflect.TypeFor[ServerParams]()
	given := reflect.TypeFor[ServerEdit]()
	if given.NumField() != serverParamsFieldOffset+params.NumField() {
		t.Fatalf("%d and %d fields", params.NumField(), given.NumField())
	}
	name := func(field reflect.StructField) string {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		return name
	}
	for i := range params.NumField() {
		a := params.Field(i)
		b := given.Field(serverParamsFieldOffset + i)
		if a.Name != b.Name || name(a) != serverParamNames()[serverParamsFieldOffset+i] ||
			name(b) != name(a) || reflect.PointerTo(a.Type) != b.Type {
			t.Errorf("%s stands where %s does", a.Name, b.Name)
		}
	}
}
