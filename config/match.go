package config

import (
	"strconv"
	"strings"
)

// Match is a match block: the tests that a health check response must pass.
type Match struct {
	Pos     Pos
	Name    string
	Status  *MatchStatus // nil accepts any status
	Headers []MatchHeader
	Body    *MatchBody   // nil accepts any body
	Require []Text       // "require" test: every value must be non-empty and not "0"
	Session *StreamMatch // the send and expect tests of a stream match block; the other tests are then unused
}

// StreamMatch is a stream match block: the bytes to send and the bytes to expect.
type StreamMatch struct {
	Send, Expect string
	Regex        *Regex // set instead of Expect for "expect ~ regex"
}

// MatchStatus is the status test of a match block.
type MatchStatus struct {
	Not    bool // the status must be outside all ranges
	Ranges []StatusRange
}

// StatusRange is an inclusive range of status codes.
type StatusRange struct{ First, Last int }

// HeaderMatchOp is the operator of a header test.
type HeaderMatchOp uint8

// Header test operators. All except MatchAbsent require the header to be present.
const (
	MatchPresent        HeaderMatchOp = iota // "header Name": the header is present
	MatchAbsent                              // "header ! Name": the header is absent
	MatchEqual                               // header Name = value
	MatchNotEqual                            // header Name != value
	MatchHeaderRegex                         // header Name ~ regex
	MatchHeaderNotRegex                      // header Name !~ regex
)

// String returns the operator as written in the configuration.
func (o HeaderMatchOp) String() string { return enumName(o, "present", "!", "=", "!=", "~", "!~") }

// MatchHeader is one header test of a match block.
type MatchHeader struct {
	Pos   Pos
	Name  string
	Op    HeaderMatchOp
	Value string // operand of MatchEqual and MatchNotEqual
	Regex *Regex // operand of MatchHeaderRegex and MatchHeaderNotRegex
}

// MatchBody is the body test of a match block.
type MatchBody struct {
	Not   bool
	Regex Regex
}

// setMatch parses a match block.
func setMatch(s *blockScope, d *Directive) error {
	m := &Match{Pos: d.Pos, Name: d.Args[0]}
	if findDeclared[Match](s.builder, s.httpBlock, "match", m.Name) != nil {
		return d.Pos.Errorf(`duplicate match "%s"`, m.Name)
	}
	for _, line := range d.Block {
		if line.Open {
			return line.Pos.Errorf(`unexpected "{"`)
		}
		read := m.parseLine
		if s.blockType == InStream {
			read = m.parseStreamLine
		}
		if err := read(line); err != nil {
			return err
		}
	}
	recordDeclaration(s.builder, s.httpBlock, "match", m.Name, m)
	s.httpBlock.Matches = append(s.httpBlock.Matches, m)
	return nil
}

// parseLine parses one test of an http match block.
func (m *Match) parseLine(d *Directive) error {
	switch d.Name {
	case "status":
		if m.Status != nil {
			return directiveError(d, "is duplicate")
		}
		return m.parseStatus(d)
	case "header":
		return m.parseHeader(d)
	case "body":
		if m.Body != nil {
			return directiveError(d, "is duplicate")
		}
		return m.parseBody(d)
	case "require":
		return m.parseRequire(d)
	}
	return unknownDirective(d, "status", "header", "body", "require")
}

// parseStreamLine parses one line of a stream match block.
func (m *Match) parseStreamLine(d *Directive) error {
	if m.Session == nil {
		m.Session = &StreamMatch{}
	}
	switch {
	case d.Name != "send" && d.Name != "expect":
		return unknownDirective(d, "send", "expect")
	case d.Name == "expect" && len(d.Args) == 2 && (d.Args[0] == "~" || d.Args[0] == "~*"):
		m.Session.Regex = &Regex{Pattern: d.Args[1], NoCase: d.Args[0] == "~*", Pos: d.Pos}
	case len(d.Args) != 1:
		return argCountError(d)
	case d.Name == "send":
		m.Session.Send = unescapeHex(d.Args[0])
	default:
		m.Session.Expect = unescapeHex(d.Args[0])
	}
	return nil
}

// unescapeHex replaces each "\xHH" escape with its byte.
func unescapeHex(s string) string {
	var b strings.Builder
	for {
		before, after, found := strings.Cut(s, `\x`)
		b.WriteString(before)
		if !found {
			return b.String()
		}
		if c, err := strconv.ParseUint(after[:min(2, len(after))], 16, 8); err == nil && len(after) >= 2 {
			b.WriteByte(byte(c))
			s = after[2:]
		} else {
			b.WriteString(`\x`)
			s = after
		}
	}
}

func (m *Match) parseStatus(d *Directive) error {
	m.Status = &MatchStatus{}
	list := d.Args
	if len(list) > 0 && list[0] == "!" {
		m.Status.Not = true
		list = list[1:]
	}
	if len(list) == 0 {
		return argCountError(d)
	}
	for _, word := range list {
		first, last, isRange := strings.Cut(word, "-")
		if !isRange {
			last = first
		}
		r := StatusRange{parseStatusCode(first), parseStatusCode(last)}
		if r.First == 0 || r.Last < r.First {
			return d.Pos.Errorf(`invalid status "%s"`, word)
		}
		m.Status.Ranges = append(m.Status.Ranges, r)
	}
	return nil
}

// parseStatusCode returns 0 if word is not a valid status code.
func parseStatusCode(word string) int {
	n, err := strconv.ParseUint(word, 10, 16)
	if err != nil || n < 100 || n > 999 {
		return 0
	}
	return int(n)
}

func (m *Match) parseHeader(d *Directive) error {
	h := MatchHeader{Pos: d.Pos}
	switch a := d.Args; {
	case len(a) == 1:
		h.Name = a[0]
	case len(a) == 2 && a[0] == "!":
		h.Name = a[1]
		h.Op = MatchAbsent
	case len(a) == 3:
		h.Name = a[0]
		op, ok := lookupKeywordExact([]keywordValue[HeaderMatchOp]{
			{"=", MatchEqual},
			{"!=", MatchNotEqual},
			{"~", MatchHeaderRegex},
			{"!~", MatchHeaderNotRegex},
		}, a[1])
		if !ok {
			return invalidParam(d, a[1])
		}
		h.Op = op
		if op == MatchHeaderRegex || op == MatchHeaderNotRegex {
			h.Regex = &Regex{Pattern: a[2], Pos: d.Pos}
		} else {
			h.Value = a[2]
		}
	default:
		return argCountError(d)
	}
	if h.Name == "" || h.Name == "!" {
		return d.Pos.Errorf(`invalid header name "%s"`, h.Name)
	}
	m.Headers = append(m.Headers, h)
	return nil
}

func (m *Match) parseBody(d *Directive) error {
	if len(d.Args) != 2 {
		return argCountError(d)
	}
	if op := d.Args[0]; op != "~" && op != "!~" {
		return invalidParam(d, op)
	}
	m.Body = &MatchBody{Not: d.Args[0] == "!~", Regex: Regex{Pattern: d.Args[1], Pos: d.Pos}}
	return nil
}

func (m *Match) parseRequire(d *Directive) error {
	if len(d.Args) == 0 {
		return argCountError(d)
	}
	for i, a := range d.Args {
		if _, err := parseVariableName(d, a); err != nil {
			return err
		}
		m.Require = append(m.Require, d.argText(i))
	}
	return nil
}
