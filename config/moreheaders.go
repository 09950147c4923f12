package config

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// This file holds the directives of the third-party module headers-more.

// HeaderEdit is one directive of headers-more.
type HeaderEdit struct {
	Headers   []EditedHeader
	Statuses  []int    // -s: only responses with one of these status codes
	Types     []string // -t: only messages with one of these content types
	Append    bool     // -a: keep the existing headers of that name
	IfPresent bool     // -r: replace a header, but do not add it
}

// EditedHeader is a header to set, or to remove if its value is empty.
type EditedHeader struct {
	Name   string
	Prefix bool // Name ended in "*" and matches all headers that start with it
	Value  Text
}

func moreHeadersDirectives() []directiveSpec {
	response := func(s *blockScope) *[]HeaderEdit { return &s.settings.ResponseHeaderEdits }
	request := func(s *blockScope) *[]HeaderEdit { return &s.settings.RequestHeaderEdits }
	spec := func(name, options string, at func(*blockScope) *[]HeaderEdit) directiveSpec {
		return directiveSpec{
			name:            name,
			allowedContexts: inHTTPServerLocationIf,
			allowedArgs:     args1OrMore,
			repeatable:      true,
			apply: func(s *blockScope, d *Directive) error {
				edit, err := parseHeaderEdit(s, d, ascii.Fields(options))
				if s.markDirectiveSeen("list " + name) { // a nested block appends to a copy of the inherited header edits
					*at(s) = slices.Clip(*at(s))
				}
				*at(s) = append(*at(s), edit)
				return err
			},
		}
	}
	return []directiveSpec{
		spec("more_set_headers", "-s -t -a", response), spec("more_clear_headers", "-s -t", response),
		spec("more_set_input_headers", "-t -r", request).withSecret(credentialAfter(":")), spec("more_clear_input_headers", "-t", request),
	}
}

// parseHeaderEdit parses the arguments of a headers-more directive: headers and flags, such as -s, in any order.
// options lists the allowed flags.
func parseHeaderEdit(s *blockScope, d *Directive, options []string) (e HeaderEdit, err error) {
	hasHeader := false
	for i := 0; i < len(d.Args) && err == nil; i++ {
		switch arg := d.Args[i]; {
		case arg == "":
		case arg[0] != '-':
			hasHeader = true
			err = e.addHeader(s, d, arg)
		case !slices.Contains(options, arg):
			err = d.Pos.Errorf(`invalid option "%s" in "%s" directive, it must be one of %s`, arg, d.Name, strings.Join(options, ", "))
		case arg == "-a":
			e.Append = true
		case arg == "-r":
			e.IfPresent = true
		case i+1 == len(d.Args):
			err = d.Pos.Errorf(`option "%s" of "%s" directive needs an argument`, arg, d.Name)
		case arg == "-t":
			i++
			e.Types = append(e.Types, ascii.Fields(d.Args[i])...)
		default:
			i++
			err = e.addStatuses(d, d.Args[i])
		}
	}
	if err == nil && !hasHeader {
		err = directiveError(d, "requires at least one header")
	}
	return e, err
}

func (e *HeaderEdit) addStatuses(d *Directive, list string) error {
	for _, word := range ascii.Fields(list) {
		status, ok := parseNumber(word)
		if !ok {
			return d.Pos.Errorf(`invalid status code "%s" in "%s" directive`, word, d.Name)
		}
		e.Statuses = append(e.Statuses, status)
	}
	return nil
}

// addHeader parses "Name: value", "Name" or "Prefix*".
func (e *HeaderEdit) addHeader(s *blockScope, d *Directive, arg string) error {
	name, value, _ := strings.Cut(arg, ":")
	if strings.HasPrefix(d.Name, "more_clear_") {
		value = ""
	}
	h := EditedHeader{Value: Text{Value: ascii.TrimSpace(value), Pos: d.Pos}}
	h.Name, h.Prefix = strings.CutSuffix(ascii.TrimSpace(name), "*")
	if !isHeaderName(h.Name) || (h.Prefix && h.Value.Value != "") {
		err := d.Pos.Errorf(`invalid header name "%s" in "%s" directive`, name, d.Name)
		err.Hint = `write 'Name: value' in quotes; a final "*" can only remove headers`
		return err
	}
	// A wrong value in these headers would make the receiver misread where the message ends.
	framing := []string{"Transfer-Encoding", "Content-Length"}
	if !strings.HasSuffix(d.Name, "_input_headers") {
		framing = append(framing, "Connection")
		if h.Value.Value == "" && ascii.EqualFold(h.Name, "Content-Length") {
			framing = nil // removing Content-Length is safe: the body is then chunked
		}
	}
	if !h.Prefix && indexFold(framing, h.Name) >= 0 {
		s.addAdviceNote(d.Pos, d.Name, `"`+d.Name+`" cannot change the "`+h.Name+`" header, which weir generates itself`)
		return nil
	}
	if hasVars(value) {
		d.argsWithVars = append(d.argsWithVars, h.Value)
	}
	e.Headers = append(e.Headers, h)
	return nil
}

// isHeaderName reports whether name is a token (RFC 9110, 5.6.2).
func isHeaderName(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(c rune) bool {
		return c <= ' ' || c >= 0x7f || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, c)
	})
}
