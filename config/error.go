package config

import (
	"fmt"
	"strconv"
)

// Pos is the position of a directive in the configuration. The zero Pos marks a default value.
type Pos struct {
	File string // name of the file as it was opened
	Line int    // 1-based line of the directive's final ";" or "{"; 0 on the command line
}

// String returns "FILE:LINE", as nginx formats positions, or "command line".
func (p Pos) String() string {
	if p.Line == 0 {
		return p.File
	}
	return p.File + ":" + strconv.Itoa(p.Line)
}

// IsZero reports whether p is the zero position.
func (p Pos) IsZero() bool { return p.File == "" && p.Line == 0 }

// Errorf returns an Error at p.
func (p Pos) Errorf(format string, args ...any) *Error {
	return &Error{Msg: fmt.Sprintf(format, args...), File: p.File, Line: p.Line}
}

// Error is a configuration error, worded as in nginx.
type Error struct {
	Msg  string // without position or severity
	File string // empty if the error has no position
	Line int    // 0 if the error concerns a whole file or the command line
	Err  error  // underlying error if a file could not be read, or nil
}

// Unwrap returns the underlying system error, if any.
func (e *Error) Unwrap() error { return e.Err }

// Error returns the message that nginx would log after the severity.
func (e *Error) Error() string {
	if e.File == "" {
		return e.Msg
	}
	return e.Msg + " in " + Pos{e.File, e.Line}.String()
}

// Warning is a likely mistake that does not prevent loading.
type Warning struct {
	Pos  Pos
	Msg  string // uses nginx's wording where nginx has the same warning
	Hint string // suggested fix; may be empty
}

// String formats the warning as one line: message, position, then hint.
func (w Warning) String() string {
	s := w.Msg
	if !w.Pos.IsZero() {
		s += " in " + w.Pos.String()
	}
	if w.Hint != "" {
		s += " (" + w.Hint + ")"
	}
	return s
}

// Note reports a directive that was accepted but has no effect or behaves differently from nginx.
type Note struct {
	Pos       Pos
	Directive string // name, plus the parameter if the note is only about that: "listen ... http2"
	State     State  // Ignored, or Supported if it only differs from nginx
	Msg       string // one-sentence explanation, without position
}

// String formats the note as one line ending in "in FILE:LINE".
func (n Note) String() string { return n.Msg + " in " + n.Pos.String() }

// State is weir's level of support for a directive.
type State uint8

// The three states of a directive.
const (
	Supported State = iota // takes effect
	Ignored                // accepted, but weir has nothing for it to control
	Refused                // an error, because ignoring it would be unsafe
)

// String returns the term used in the documentation.
func (s State) String() string {
	return nameOf(s, "supported", "meaningless here", "refused")
}

// nameOf returns the name of a constant, or its number if it has no name.
func nameOf[T ~uint8](c T, names ...string) string {
	if int(c) < len(names) {
		return names[c]
	}
	return strconv.Itoa(int(c))
}
