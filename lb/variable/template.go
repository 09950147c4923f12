package variable

import (
	"fmt"
	"strings"

	"github.com/weir-lb/weir/config"
)

// Template is a compiled configuration string: a sequence of literals and variables (nginx's "complex value"). The zero
// Template and a nil *Template are empty. A Template is immutable and safe for concurrent use with different sources.
type Template struct {
	raw     string
	literal []byte // the whole value, if there are no variables
	parts   []templatePart
}

type templatePart struct {
	literal []byte
	get     Getter // reads this part's variable; nil if the part is literal text
}

// Namespace resolves variable names. It is a Table or a wrapper around one.
type Namespace interface {
	Lookup(name string) (*Variable, error)
}

// Compile parses raw and resolves its variables, written `$name` or `${name}`. Errors use nginx's wording: `unknown "x"
// variable`, `invalid variable name in "…"`.
func Compile(t Namespace, raw string) (*Template, error) {
	if raw != "" && !strings.Contains(raw, "$") {
		return &Template{raw: raw, literal: []byte(raw)}, nil
	}
	if table, ok := t.(*Table); ok && table != nil {
		return memoize(&table.templates, raw, func() (*Template, error) { return compileParts(t, raw) })
	}
	return compileParts(t, raw)
}

func compileParts(t Namespace, raw string) (*Template, error) {
	x := &Template{raw: raw}
	rest := raw
	for rest != "" {
		i := strings.IndexByte(rest, '$')
		if i < 0 {
			x.parts = append(x.parts, templatePart{literal: []byte(rest)})
			break
		}
		if i > 0 {
			x.parts = append(x.parts, templatePart{literal: []byte(rest[:i])})
		}
		name, after, err := cutName(rest[i+1:])
		if err != nil {
			return nil, err
		}
		v, err := t.Lookup(name)
		if err != nil {
			return nil, err
		}
		x.parts = append(x.parts, templatePart{get: v.Get})
		rest = after
	}
	return x, nil
}

// CompileConfig is like Compile, but its error includes the position in the configuration.
func CompileConfig(t Namespace, x config.Text) (*Template, error) {
	text, err := Compile(t, x.Value)
	if err != nil {
		return nil, x.Pos.Errorf("%v", err)
	}
	return text, nil
}

// NamedTemplate is a template with a name.
type NamedTemplate struct {
	Name  string
	Value *Template
}

// CompileNamed is like CompileConfig for a list of named values.
func CompileNamed(t Namespace, list []config.NamedText) (compiled []NamedTemplate, err error) {
	for _, x := range list {
		value, err := CompileConfig(t, x.Value)
		if err != nil {
			return nil, err
		}
		compiled = append(compiled, NamedTemplate{x.Name, value})
	}
	return compiled, nil
}

// cutName splits s, the text after a dollar sign, into the variable name and the rest.
func cutName(s string) (name, rest string, err error) {
	if strings.HasPrefix(s, "{") {
		end := strings.IndexByte(s, '}')
		if end < 0 {
			return "", "", fmt.Errorf("the closing bracket in %q variable is missing", s[1:])
		}
		name, rest = s[1:end], s[end+1:]
	} else {
		n := nameLength(s)
		name, rest = s[:n], s[n:]
	}
	if name == "" || nameLength(name) != len(name) {
		return "", "", fmt.Errorf("invalid variable name in %q", "$"+s)
	}
	return name, rest, nil
}

// nameLength returns the length of the variable name at the start of s. A leading digit is a capture on its own, so
// "$10" is $1 followed by a zero.
func nameLength(s string) int {
	if s != "" && s[0] >= '1' && s[0] <= '9' {
		return 1
	}
	n := 0
	for n < len(s) && isWordChar(s[n]) {
		n++
	}
	return n
}

// String returns the template's source text.
func (x *Template) String() string {
	if x == nil {
		return ""
	}
	return x.raw
}

// ConstantValue returns the template's value and true if it contains no variables.
func (x *Template) ConstantValue() ([]byte, bool) {
	if x == nil {
		return nil, true
	}
	return x.literal, len(x.parts) == 0
}

// Append appends the template's value to dst, which must not be an uncommitted slice from s.Arena().Scratch.
func (x *Template) Append(dst []byte, s Source) []byte {
	if x == nil {
		return dst
	}
	if len(x.parts) == 0 {
		return append(dst, x.literal...)
	}
	for i := range x.parts {
		p := &x.parts[i]
		if p.get == nil {
			dst = append(dst, p.literal...)
			continue
		}
		if v, _ := p.get(s); checkValueBytesLimit(s, len(dst)+len(v)) {
			dst = append(dst, v...)
		}
	}
	return dst
}

// EscapeFunc appends the escaped value of a variable to dst. found is false if the variable has no value.
type EscapeFunc func(dst, value []byte, found bool) []byte

// AppendEscaped is like Append but passes each variable's value through escape. Literals are not escaped.
func (x *Template) AppendEscaped(dst []byte, s Source, escape EscapeFunc) []byte {
	if x == nil {
		return dst
	}
	if len(x.parts) == 0 {
		return append(dst, x.literal...)
	}
	for i := range x.parts {
		p := &x.parts[i]
		if p.get == nil {
			dst = append(dst, p.literal...)
			continue
		}
		v, found := p.get(s)
		if !checkValueBytesLimit(s, len(dst)+len(v)) {
			v = nil
			found = false
		}
		dst = escape(dst, v, found)
	}
	return dst
}

// Value evaluates the template. The result is valid for the lifetime of s. If it exceeds the source's EvalBudget, the
// evaluation fails and the result is empty.
func (x *Template) Value(s Source) []byte {
	if x == nil {
		return nil
	}
	switch len(x.parts) {
	case 0:
		return x.literal
	case 1:
		v, _ := x.parts[0].get(s)
		return v
	}
	// Collect all values before concatenating, because getters allocate from the same arena.
	var stackBuf [16][]byte
	values := stackBuf[:0]
	total := 0
	for i := range x.parts {
		v := x.parts[i].literal
		if get := x.parts[i].get; get != nil {
			v, _ = get(s)
		}
		values = append(values, v)
		total += len(v)
	}
	if !ReserveBytes(s, total) {
		return nil
	}
	out := s.Arena().Alloc(total)
	at := 0
	for _, v := range values {
		at += copy(out[at:], v)
	}
	return out
}

// IsTrue reports whether a value is true as a condition: anything but "" and "0".
func IsTrue(value []byte) bool {
	return len(value) > 1 || (len(value) == 1 && value[0] != '0')
}
