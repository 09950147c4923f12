package variable

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

// addConstants registers variables given as "name=value". A name without "=" has no value.
func addConstants(t *Table, pairs ...string) {
	for _, p := range pairs {
		name, value, found := strings.Cut(p, "=")
		t.Add(Variable{Name: name, Get: func(s Source) ([]byte, bool) {
			return s.Arena().Copy([]byte(value)), found
		}})
	}
}

func mustCompile(t testing.TB, table Namespace, raw string) *Template {
	t.Helper()
	x, err := Compile(table, raw)
	if err != nil {
		t.Fatal(err)
	}
	return x
}

func TestTemplate(t *testing.T) {
	t.Parallel()
	table := NewTable()
	addConstants(table, "a=1", "ab_2=two", "none", "1=first", "long="+strings.Repeat("x", 5000))
	table.AddPrefix("arg_", func(rest string) Variable {
		return Variable{Get: func(Source) ([]byte, bool) { return []byte("<" + rest + ">"), true }}
	})
	table.AddPrefix("arg_deep_", func(rest string) Variable {
		return Variable{Get: func(Source) ([]byte, bool) { return []byte("{" + rest + "}"), true }}
	})
	for _, tt := range []struct{ raw, want string }{
		{"", ""},
		{"plain", "plain"},
		{"$a", "1"},
		{"$A$a", "11"},
		{"${a}b", "1b"},
		{"$ab_2-$a", "two-1"},
		{"-$none-", "--"},
		{"$10", "first0"},
		{"$arg_X_y $arg_deep_z", "<x_y> {z}"},
		{"<$arg_>", "<>"},
		{"$a.$a", "1.1"},
		{"[$long]", "[" + strings.Repeat("x", 5000) + "]"},
		{strings.Repeat("$a", 20), strings.Repeat("1", 20)},
	} {
		x := mustCompile(t, table, tt.raw)
		if got := string(x.Value(&fakeSource{})); got != tt.want {
			t.Errorf("%s: Value %q, want %q", tt.raw, got, tt.want)
		}
		if got := string(x.Append([]byte("> "), &fakeSource{})); got != "> "+tt.want {
			t.Errorf("%s: Append %q, want %q", tt.raw, got, tt.want)
		}
		if static, ok := x.ConstantValue(); ok != !strings.Contains(tt.raw, "$") || (ok && string(static) != tt.want) {
			t.Errorf("%s: Static %q %t", tt.raw, static, ok)
		}
		if x.String() != tt.raw {
			t.Errorf("%s: String %s", tt.raw, x)
		}
	}
}

func TestNilTemplate(t *testing.T) {
	t.Parallel()
	var x *Template
	static, ok := x.ConstantValue()
	if x.String() != "" || x.Value(nil) != nil || x.Append(nil, nil) != nil || static != nil || !ok {
		t.Error("a nil text is not the empty text")
	}
}

func TestTemplateErrors(t *testing.T) {
	t.Parallel()
	table := NewTable()
	table.AddPrefix("arg_", func(string) Variable { return Variable{} })
	for _, tt := range []struct{ raw, want string }{
		{"$none", `unknown "none" variable`},
		{"a $arg", `unknown "arg" variable`},
		{"$", "invalid variable name"},
		{"a$-b", "invalid variable name"},
		{"${a", "closing bracket"},
		{"${}", "invalid variable name"},
		{"${a-b}", "invalid variable name"},
	} {
		_, err := CompileConfig(table, config.Text{Value: tt.raw, Pos: config.Pos{File: "f", Line: 9}})
		if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.HasSuffix(err.Error(), " in f:9") {
			t.Errorf("%s: %v, want %q", tt.raw, err, tt.want)
		}
	}
}

func FuzzText(f *testing.F) {
	for _, seed := range []string{"", "$a", "${a}b$", "$1$10", "a${", "$a$a$a$a$a$a$a$a$a$a$a$a$a$a$a$a$a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		table := NewTable()
		addConstants(table, "a=1", "1=2")
		x, err := Compile(table, raw)
		if err != nil {
			return
		}
		if v, a := x.Value(&fakeSource{}), x.Append(nil, &fakeSource{}); !bytes.Equal(v, a) {
			t.Errorf("%q: %q and %q", raw, v, a)
		}
	})
}

func TestIsTrue(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]bool{"": false, "0": false, "1": true, "00": true, "no": true, " ": true} {
		if IsTrue([]byte(value)) != want {
			t.Errorf("%q: not %t", value, want)
		}
	}
}

func TestAddAssignable(t *testing.T) {
	t.Parallel()
	table := NewTable()
	v, err := table.AddAssignable("Mine")
	if err != nil {
		t.Fatal(err)
	}
	again, err := table.AddAssignable("mine")
	if err != nil || again != v {
		t.Errorf("%v %v", again, err)
	}
	s := &fakeSource{}
	if value, found := v.Get(s); found || len(value) != 0 {
		t.Errorf("before: %q %t", value, found)
	}
	v.Set(s, []byte("x"))
	if value, found := v.Get(s); !found || string(value) != "x" {
		t.Errorf("after: %q %t", value, found)
	}
	addConstants(table, "host=h")
	if _, err := table.AddAssignable("host"); err == nil || err.Error() != `the duplicate "host" variable` {
		t.Error(err)
	}
}

func TestAddCached(t *testing.T) {
	t.Parallel()
	table := NewTable()
	calls := 0
	table.AddCached("once", func(Source) ([]byte, bool) {
		calls++
		return []byte("v"), true
	})
	x := mustCompile(t, table, "$once$once")
	s := &fakeSource{}
	if got := string(x.Value(s)) + string(x.Value(s)); got != "vvvv" || calls != 1 {
		t.Errorf("%q after %d calls", got, calls)
	}
	x.Value(&fakeSource{})
	if calls != 2 {
		t.Errorf("%d calls for two sources", calls)
	}
}

func TestArena(t *testing.T) {
	t.Parallel()
	var a Arena
	var kept [][]byte
	for i := range 300 {
		kept = append(kept, a.Copy(bytes.Repeat([]byte{byte(i)}, i)))
	}
	for i, b := range kept {
		if !bytes.Equal(b, bytes.Repeat([]byte{byte(i)}, i)) {
			t.Fatalf("value %d was overwritten", i)
		}
	}
	one := a.Alloc(4)
	two := a.CommitScratch(append(a.Scratch(), "abc"...))
	_ = append(one, "overflow"...)
	if string(two) != "abc" {
		t.Errorf("a value overwrote its neighbour: %q", two)
	}
}

func TestArenaAllocatesNothingWhenGrown(t *testing.T) {
	var a Arena
	value := bytes.Repeat([]byte("v"), 700)
	use := func() {
		a.Reset()
		for range 10 {
			a.Copy(value)
		}
		a.Alloc(100)
	}
	for range 5 {
		use()
	}
	if n := testing.AllocsPerRun(50, use); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
