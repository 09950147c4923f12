package config

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// directiveError formats a setter's error about d as nginx does.
func directiveError(d *Directive, errMsg string) error {
	return d.Pos.Errorf("\"%s\" directive %s", d.Name, errMsg)
}

// parseOnOff parses the single argument of a flag directive.
func parseOnOff(d *Directive) (bool, error) {
	switch ascii.ToLower(d.Args[0]) {
	case "on":
		return true, nil
	case "off":
		return false, nil
	}
	return false, d.Pos.Errorf(`invalid value "%s" in "%s" directive, it must be "on" or "off"`, d.Args[0], d.Name)
}

// hasVars reports whether s contains a variable.
func hasVars(s string) bool { return strings.IndexByte(s, '$') >= 0 }

// text returns argument i of d as a Text, and records it in d.texts if it contains variables.
func (d *Directive) text(i int) Text {
	t := Text{Value: d.Args[i], Pos: d.Pos}
	if hasVars(t.Value) {
		d.texts = append(d.texts, t)
	}
	return t
}

// The setter constructors below take a function that selects the target field from the scope, so that each spec fits on
// one line.

func flag(at func(*scope) *bool) setter {
	return func(s *scope, d *Directive) error {
		v, err := parseOnOff(d)
		if err == nil {
			*at(s) = v
		}
		return err
	}
}

func number(at func(*scope) *int) setter {
	return func(s *scope, d *Directive) error {
		n, ok := parseNumber(d.Args[0])
		if !ok {
			return directiveError(d, "invalid number")
		}
		*at(s) = n
		return nil
	}
}

// numberInRange returns a setter for a number with inclusive bounds.
func numberInRange(minVal, maxVal int, at func(*scope) *int) setter {
	return func(s *scope, d *Directive) error {
		n := 0
		if err := number(func(*scope) *int { return &n })(s, d); err != nil {
			return err
		}
		if n < minVal || n > maxVal {
			return d.Pos.Errorf("value must be between %d and %d", minVal, maxVal)
		}
		*at(s) = n
		return nil
	}
}

// parsedValue returns a setter that calls parse and reports "invalid value" if it fails.
func parsedValue[T any](parse func(string) (T, bool), at func(*scope) *T) setter {
	return func(s *scope, d *Directive) error {
		v, ok := parse(d.Args[0])
		if !ok {
			return directiveError(d, "invalid value")
		}
		*at(s) = v
		return nil
	}
}

func size(at func(*scope) *int64) setter   { return parsedValue(parseSize, at) }
func offset(at func(*scope) *int64) setter { return parsedValue(parseOffset, at) }

func msec(at func(*scope) *time.Duration) setter {
	return parsedValue(func(v string) (time.Duration, bool) { return parseTime(v, false) }, at)
}

func sec(at func(*scope) *time.Duration) setter {
	return parsedValue(func(v string) (time.Duration, bool) { return parseTime(v, true) }, at)
}

func str(at func(*scope) *string) setter {
	return func(s *scope, d *Directive) error {
		*at(s) = d.Args[0]
		return nil
	}
}

func text(at func(*scope) *Text) setter {
	return func(s *scope, d *Directive) error {
		*at(s) = d.text(0)
		return nil
	}
}

// sizeText returns a setter for text that must be a valid size unless it contains variables.
func sizeText(at func(*scope) *Text) setter {
	return func(s *scope, d *Directive) error {
		if _, ok := parseSize(d.Args[0]); !ok && !hasVars(d.Args[0]) {
			return directiveError(d, "invalid value")
		}
		*at(s) = d.text(0)
		return nil
	}
}

// texts returns a setter for a list directive whose arguments may contain variables.
func texts(at func(*scope) *[]Text) setter {
	return func(s *scope, d *Directive) error {
		list := make([]Text, len(d.Args))
		for i := range d.Args {
			list[i] = d.text(i)
		}
		appendList(s, d.Name, at(s), list...)
		return nil
	}
}

// words returns a setter for a list directive with literal arguments.
func words(at func(*scope) *[]string) setter {
	return func(s *scope, d *Directive) error {
		appendList(s, d.Name, at(s), d.Args...)
		return nil
	}
}

// confFile returns a setter for the path of a certificate, key or similar file. It also stores the position, for later
// errors.
func confFile(at func(*scope) (*string, *Pos)) setter {
	return func(s *scope, d *Directive) error {
		name, pos := at(s)
		*pos = d.Pos
		if *name = d.Args[0]; *name != "" {
			*name = s.confPath(d.Args[0])
		}
		return nil
	}
}

// confPath resolves name relative to the directory of the main file.
func (b *builder) confPath(name string) string { return absPath(b.cfg.ConfPrefix, name) }

// prefixPath resolves name relative to the prefix.
func (b *builder) prefixPath(name string) string { return absPath(b.cfg.Prefix, name) }

// confText is like confFile, for paths that may contain variables.
func (s *scope) confText(d *Directive) Text {
	t := d.text(0)
	if t.Value != "" && !hasVars(t.Value) && !strings.HasPrefix(t.Value, "data:") {
		t.Value = s.confPath(t.Value)
	}
	return t
}

func buffers(at func(*scope) *Buffers) setter {
	return func(s *scope, d *Directive) error {
		n, ok := parseNumber(d.Args[0])
		bytes, ok2 := parseSize(d.Args[1])
		if !ok || !ok2 || n == 0 || bytes == 0 {
			return directiveError(d, "invalid value")
		}
		*at(s) = Buffers{Number: n, Size: bytes}
		return nil
	}
}

// tempPath returns a setter for a directory and the name lengths of up to three subdirectory levels.
func tempPath(at func(*scope) *TempPath) setter {
	return func(s *scope, d *Directive) error {
		t := TempPath{Pos: d.Pos, Path: s.prefixPath(d.Args[0])}
		for i, a := range d.Args[1:] {
			n, ok := parseNumber(a)
			if !ok || n == 0 {
				return directiveError(d, "invalid value")
			}
			t.Levels[i] = n
		}
		*at(s) = t
		return nil
	}
}

// keyword is an allowed argument and its value.
type keyword[T any] struct {
	name  string
	value T
}

func lookupKeyword[T any](list []keyword[T], name string) (T, bool) {
	for _, w := range list {
		if ascii.EqualFold(w.name, name) {
			return w.value, true
		}
	}
	var zero T
	return zero, false
}

// lookupKeywordExact is like lookupKeyword, but requires name to be in lower case.
func lookupKeywordExact[T any](list []keyword[T], name string) (T, bool) {
	v, ok := lookupKeyword(list, name)
	return v, ok && name == ascii.ToLower(name)
}

func enum[T any](at func(*scope) *T, list ...keyword[T]) setter {
	return func(s *scope, d *Directive) error {
		v, ok := lookupKeyword(list, d.Args[0])
		if !ok {
			return d.Pos.Errorf(`invalid value "%s"`, d.Args[0])
		}
		*at(s) = v
		return nil
	}
}

// bitmask returns a setter for a set of keywords, which may be spread over several directives. A repeated keyword
// causes a warning.
func bitmask[T ~uint16](at func(*scope) *T, list ...keyword[T]) setter {
	return func(s *scope, d *Directive) error {
		var got T
		if !s.firstUse("list " + d.Name) {
			got = *at(s)
		}
		for _, a := range d.Args {
			v, ok := lookupKeyword(list, a)
			if !ok {
				return d.Pos.Errorf(`invalid value "%s"`, a)
			}
			if v != 0 && got&v == v {
				s.warn(d.Pos, `duplicate value "`+a+`"`, "")
			}
			got |= v
		}
		*at(s) = got
		return nil
	}
}

// oneOf returns a setter for a list directive that allows only the given words.
func oneOf(at func(*scope) *[]string, list ...string) setter {
	return func(s *scope, d *Directive) error {
		got := make([]string, 0, len(d.Args))
		for _, a := range d.Args {
			i := indexFold(list, a)
			if i < 0 {
				return d.Pos.Errorf(`invalid value "%s"`, a)
			}
			if slices.Contains(got, list[i]) {
				s.warn(d.Pos, `duplicate value "`+a+`"`, "")
				continue
			}
			got = append(got, list[i])
		}
		appendList(s, d.Name, at(s), got...)
		return nil
	}
}

func indexFold(list []string, s string) int {
	for i, w := range list {
		if ascii.EqualFold(w, s) {
			return i
		}
	}
	return -1
}

// The setters below are for ignored directives. They only validate the syntax of the arguments.

func validateNumber(s *scope, d *Directive) error {
	var n int
	return number(func(*scope) *int { return &n })(s, d)
}

func validateSize(s *scope, d *Directive) error {
	var n int64
	return size(func(*scope) *int64 { return &n })(s, d)
}

func validateTime(s *scope, d *Directive) error {
	var t time.Duration
	return msec(func(*scope) *time.Duration { return &t })(s, d)
}

func validateBuffers(s *scope, d *Directive) error {
	var b Buffers
	return buffers(func(*scope) *Buffers { return &b })(s, d)
}
