package config

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// directiveError returns an error about directive d's arguments, in nginx's format.
func directiveError(d *Directive, errMsg string) error {
	return d.Pos.Errorf("\"%s\" directive %s", d.Name, errMsg)
}

func invalidParam(d *Directive, param string) error {
	return d.Pos.Errorf(`invalid parameter "%s"`, param)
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

// argText returns argument i of d as a Text, and records it in d.argsWithVars if it contains variables.
func (d *Directive) argText(i int) Text { return d.text(d.Args[i]) }

// text is like argText for a part of an argument.
func (d *Directive) text(value string) Text {
	t := Text{Value: value, Pos: d.Pos}
	if hasVars(t.Value) {
		d.argsWithVars = append(d.argsWithVars, t)
	}
	return t
}

// flagSetter returns a setter for an on/off directive. Like the constructors below, it takes a function that selects
// the target field from the scope, so that each spec fits on one line.

func flagSetter(at func(*blockScope) *bool) directiveSetter {
	return func(s *blockScope, d *Directive) (err error) {
		*at(s), err = parseOnOff(d)
		return err
	}
}

// invertedFlagSetter returns a setter for a flag that is on by default, and whose field is therefore true for "off".
func invertedFlagSetter(at func(*blockScope) *bool) directiveSetter {
	return enumSetter(at, keywordValue[bool]{"on", false}, keywordValue[bool]{"off", true})
}

func numberSetter(at func(*blockScope) *int) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		n, ok := parseNumber(d.Args[0])
		if !ok {
			return directiveError(d, "invalid number")
		}
		*at(s) = n
		return nil
	}
}

// boundedNumberSetter returns a setter for a number with inclusive bounds.
func boundedNumberSetter(minVal, maxVal int, at func(*blockScope) *int) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		n := 0
		if err := numberSetter(func(*blockScope) *int { return &n })(s, d); err != nil {
			return err
		}
		if n < minVal || n > maxVal {
			return d.Pos.Errorf("value must be between %d and %d", minVal, maxVal)
		}
		*at(s) = n
		return nil
	}
}

// parsingSetter returns a setter that calls parse and reports "invalid value" if it fails.
func parsingSetter[T any](parse func(string) (T, bool), at func(*blockScope) *T) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		v, ok := parse(d.Args[0])
		if !ok {
			return directiveError(d, "invalid value")
		}
		*at(s) = v
		return nil
	}
}

func sizeSetter(at func(*blockScope) *int64) directiveSetter   { return parsingSetter(parseSize, at) }
func offsetSetter(at func(*blockScope) *int64) directiveSetter { return parsingSetter(parseOffset, at) }

func msecSetter(at func(*blockScope) *time.Duration) directiveSetter {
	return parsingSetter(func(v string) (time.Duration, bool) { return parseTime(v, false) }, at)
}

func secondsSetter(at func(*blockScope) *time.Duration) directiveSetter {
	return parsingSetter(func(v string) (time.Duration, bool) { return parseTime(v, true) }, at)
}

func stringSetter(at func(*blockScope) *string) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		*at(s) = d.Args[0]
		return nil
	}
}

// optionalStringSetter is like stringSetter, but stores "" if the argument equals none.
func optionalStringSetter(none string, at func(*blockScope) *string) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		*at(s) = d.Args[0]
		if d.Args[0] == none {
			*at(s) = ""
		}
		return nil
	}
}

func textSetter(at func(*blockScope) *Text) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		*at(s) = d.argText(0)
		return nil
	}
}

// sizeTextSetter returns a setter for text that must be a valid size unless it contains variables.
func sizeTextSetter(at func(*blockScope) *Text) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		if _, ok := parseSize(d.Args[0]); !ok && !hasVars(d.Args[0]) {
			return directiveError(d, "invalid value")
		}
		*at(s) = d.argText(0)
		return nil
	}
}

// textListSetter returns a setter for a list directive whose arguments may contain variables.
func textListSetter(at func(*blockScope) *[]Text) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		list := make([]Text, len(d.Args))
		for i := range d.Args {
			list[i] = d.argText(i)
		}
		appendOverridingInherited(s, d.Name, at(s), list...)
		return nil
	}
}

// wordListSetter returns a setter for a list directive with literal arguments.
func wordListSetter(at func(*blockScope) *[]string) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		appendOverridingInherited(s, d.Name, at(s), d.Args...)
		return nil
	}
}

// confFileSetter returns a setter for a FileOptionalInput, such as a list of CAs. It also stores the position, for later
// errors.
func confFileSetter(at func(*blockScope) (*string, *Pos)) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		name, pos := at(s)
		*pos = d.Pos
		*name = d.Args[0]
		if *name != "" {
			*name = s.fileFromConfDir(d.Pos, d.Args[0], FileOptionalInput)
		}
		return nil
	}
}

// pathFromConfDir resolves the name of a file that weir reads, relative to the directory of the main file. Every directive
// must pass its file names through pathFromConfDir or writablePathFromPrefix, which restrict the paths that the cluster's shared
// configuration can access. Only directories use them directly; files use the wrappers in namedfile.go, which also record them.
func (b *builder) pathFromConfDir(name string) string {
	if b.opts.sharedConfigLoader != nil {
		return b.sharedFilePath(name)
	}
	return absPath(b.cfg.ConfPrefix, name)
}

// writablePathFromPrefix resolves the name of a file or directory that weir writes, relative to the prefix.
func (b *builder) writablePathFromPrefix(name string) string {
	path := absPath(b.cfg.Prefix, name)
	b.checkWritable(path)
	return path
}

// confPathText returns the first argument as a path that may contain variables. A literal path is resolved relative to
// the main file.
func (s *blockScope) confPathText(d *Directive) Text {
	t := d.argText(0)
	if t.Value != "" && !strings.HasPrefix(t.Value, "data:") && !s.rejectVariablePath(t.Value) && !hasVars(t.Value) {
		t.Value = s.fileFromConfDir(d.Pos, t.Value, FileInput)
	}
	return t
}

func buffersSetter(at func(*blockScope) *Buffers) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		n, ok := parseNumber(d.Args[0])
		bytes, ok2 := parseSize(d.Args[1])
		if !ok || !ok2 || n == 0 || bytes == 0 {
			return directiveError(d, "invalid value")
		}
		*at(s) = Buffers{Number: n, Size: bytes}
		return nil
	}
}

// tempPathSetter returns a setter for a directory and the name lengths of up to three subdirectory levels.
func tempPathSetter(at func(*blockScope) *TempPath) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		t := TempPath{Pos: d.Pos, Path: s.writablePathFromPrefix(d.Args[0])}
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

// keywordValue pairs a keyword that a directive accepts with the value that it stands for.
type keywordValue[T any] struct {
	name  string
	value T
}

func lookupKeyword[T any](list []keywordValue[T], name string) (T, bool) {
	for _, w := range list {
		if ascii.EqualFold(w.name, name) {
			return w.value, true
		}
	}
	var zero T
	return zero, false
}

// lookupKeywordExact is like lookupKeyword, but requires name to be in lower case.
func lookupKeywordExact[T any](list []keywordValue[T], name string) (T, bool) {
	v, ok := lookupKeyword(list, name)
	return v, ok && name == ascii.ToLower(name)
}

func enumSetter[T any](at func(*blockScope) *T, list ...keywordValue[T]) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		v, ok := lookupKeyword(list, d.Args[0])
		if !ok {
			return d.Pos.Errorf(`invalid value "%s"`, d.Args[0])
		}
		*at(s) = v
		return nil
	}
}

// bitmaskSetter returns a setter for a set of keywords, which may be spread over several directives. A repeated keyword
// causes a warning.
func bitmaskSetter[T ~uint16](at func(*blockScope) *T, list ...keywordValue[T]) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		var got T
		if !s.markDirectiveSeen("list " + d.Name) {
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

// keywordListSetter returns a setter for a list directive that allows only the given words.
func keywordListSetter(at func(*blockScope) *[]string, list ...string) directiveSetter {
	return func(s *blockScope, d *Directive) error {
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
		appendOverridingInherited(s, d.Name, at(s), got...)
		return nil
	}
}

func indexFold(list []string, s string) int {
	return slices.IndexFunc(list, func(w string) bool { return ascii.EqualFold(w, s) })
}

// discardedField returns a throwaway field for a setter to write to, so that an ignored directive's arguments are still
// validated.

func discardedField[T any](*blockScope) *T { return new(T) }

func validateNumber(s *blockScope, d *Directive) error  { return numberSetter(discardedField)(s, d) }
func validateSize(s *blockScope, d *Directive) error    { return sizeSetter(discardedField)(s, d) }
func validateTime(s *blockScope, d *Directive) error    { return msecSetter(discardedField)(s, d) }
func validateBuffers(s *blockScope, d *Directive) error { return buffersSetter(discardedField)(s, d) }

// parseVariableName returns the name in "$name".
func parseVariableName(d *Directive, arg string) (string, error) {
	name, ok := strings.CutPrefix(arg, "$")
	if !ok || !isAlnumUnderscore(name) {
		return "", d.Pos.Errorf(`invalid variable name "%s"`, arg)
	}
	d.namesVariables = true
	return name, nil
}

func argCountError(d *Directive) error {
	return d.Pos.Errorf(`invalid number of arguments in "%s" directive`, d.Name)
}
