package config

import (
	"slices"
	"strings"
	"time"
)

// This file holds the settings and directives of the response filters, which package lb/filter implements.

// FilterSettings holds the settings of response filters.
type FilterSettings struct {
	LimitRate      Text // bytes per second; unlimited if zero
	LimitRateAfter Text

	AddHeaders        []AddHeader
	AddHeaderInherit  ListInherit // already applied to AddHeaders
	AddTrailers       []AddHeader
	AddTrailerInherit ListInherit // already applied to AddTrailers
	Expires           Expires

	Charset  CharsetSettings  `fingerprint:"omitzero"`
	Sub      SubSettings      `fingerprint:"omitzero"`
	Coding   CodingSettings   `fingerprint:"omitzero"`
	SSI      SSISettings      `fingerprint:"omitzero"`
	Addition AdditionSettings `fingerprint:"omitzero"`
}

// AddHeader is one add_header or add_trailer.
type AddHeader struct {
	Pos    Pos
	Name   string
	Value  Text
	Always bool
}

// ListInherit is the value of add_header_inherit and add_trailer_inherit.
type ListInherit uint8

// Values of add_header_inherit and add_trailer_inherit.
const (
	InheritOn    ListInherit = iota // inherit the parent's list unless the block has its own
	InheritOff                      // use only the block's own list
	InheritMerge                    // the parent's list, then the block's own
)

// ExpiresKind is the form of an expires directive.
type ExpiresKind uint8

// Forms of expires.
const (
	ExpiresOff      ExpiresKind = iota
	ExpiresEpoch                // a date in the past
	ExpiresMax                  // a date in the far future
	ExpiresAccess               // Time after the request
	ExpiresModified             // Time after the last modification
	ExpiresDaily                // daily at Time (the "@" form)
	ExpiresText                 // Value contains variables and is evaluated per response
)

// Expires is an expires directive.
type Expires struct {
	Kind     ExpiresKind
	Time     time.Duration // may be negative
	Value    Text          // for ExpiresText
	Modified bool          // for ExpiresText: "modified" was specified
}

func filterDirectives() []directiveSpec {
	return concatSpecs([]directiveSpec{
		{name: "add_header", contexts: inHTTPAllIf, args: args2 | args3, repeatable: true, set: setAddHeader(func(s *scope) *[]AddHeader { return &s.settings.AddHeaders })},
		{name: "add_trailer", contexts: inHTTPAllIf, args: args2 | args3, repeatable: true, set: setAddHeader(func(s *scope) *[]AddHeader { return &s.settings.AddTrailers })},
		{name: "add_header_inherit", contexts: inHTTPAllIf, args: args1, set: setListInherit(func(s *scope) *ListInherit { return &s.settings.AddHeaderInherit })},
		{name: "add_trailer_inherit", contexts: inHTTPAllIf, args: args1, set: setListInherit(func(s *scope) *ListInherit { return &s.settings.AddTrailerInherit })},
		{name: "expires", contexts: inHTTPAllIf, args: args1 | args2, set: setExpires},
		{name: "limit_rate", contexts: inHTTPAllIf, args: args1, set: sizeText(func(s *scope) *Text { return &s.settings.LimitRate })},
		{name: "limit_rate_after", contexts: inHTTPAllIf, args: args1, set: sizeText(func(s *scope) *Text { return &s.settings.LimitRateAfter })},
	}, charsetDirectives(), subFilterDirectives(), ssiDirectives(), additionDirectives(), compressionDirectives(), unsupportedFilterDirectives())
}

func setAddHeader(at func(*scope) *[]AddHeader) setter {
	return func(s *scope, d *Directive) error {
		h := AddHeader{Pos: d.Pos, Name: d.Args[0], Value: d.text(1)}
		if len(d.Args) == 3 {
			if d.Args[2] != "always" {
				return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[2])
			}
			h.Always = true
		}
		appendList(s, d.Name, at(s), h)
		return nil
	}
}

func setListInherit(at func(*scope) *ListInherit) setter {
	return enum(at, keyword[ListInherit]{"on", InheritOn}, keyword[ListInherit]{"off", InheritOff}, keyword[ListInherit]{"merge", InheritMerge})
}

// setExpires parses "[modified] time", "@time", "epoch", "max", "off", or text with variables that evaluates to one of
// these.
func setExpires(s *scope, d *Directive) error {
	v := d.Args[len(d.Args)-1]
	modified := len(d.Args) == 2
	if modified && d.Args[0] != "modified" {
		return directiveError(d, "invalid value")
	}
	if hasVars(v) {
		s.settings.Expires = Expires{Kind: ExpiresText, Value: d.text(len(d.Args) - 1), Modified: modified}
		return nil
	}
	e, ok := ParseExpires(v, modified)
	if !ok {
		return directiveError(d, "invalid value")
	}
	if e.Kind == ExpiresDaily && e.Time >= day {
		return directiveError(d, "daily time value must be less than 24 hours")
	}
	s.settings.Expires = e
	return nil
}

// ParseExpires parses an expires value, either literal or the result of expanding variables. If modified is set, the
// time is relative to the last modification.
func ParseExpires(v string, modified bool) (Expires, bool) {
	if !modified {
		if kind, ok := lookupKeyword([]keyword[ExpiresKind]{{"epoch", ExpiresEpoch}, {"max", ExpiresMax}, {"off", ExpiresOff}}, v); ok {
			return Expires{Kind: kind}, true
		}
	}
	e := Expires{Kind: ExpiresAccess}
	sign := time.Duration(1)
	switch {
	case modified:
		e.Kind = ExpiresModified
	case strings.HasPrefix(v, "@"):
		e.Kind, v = ExpiresDaily, v[1:]
	}
	if rest, ok := strings.CutPrefix(v, "-"); ok && e.Kind != ExpiresDaily {
		v, sign = rest, -1
	} else if rest, ok := strings.CutPrefix(v, "+"); ok {
		v = rest
	}
	t, ok := parseTime(v, true)
	e.Time = sign * t
	return e, ok
}

// inherit applies add_header_inherit and add_trailer_inherit against the parent block's lists.
func (f *FilterSettings) inherit(s *scope, outer *FilterSettings) {
	f.AddHeaders = inheritList(f.AddHeaderInherit, s.seen["list add_header"], outer.AddHeaders, f.AddHeaders)
	f.AddTrailers = inheritList(f.AddTrailerInherit, s.seen["list add_trailer"], outer.AddTrailers, f.AddTrailers)
}

func inheritList(rule ListInherit, declared bool, outer, own []AddHeader) []AddHeader {
	switch {
	case rule == InheritMerge && declared:
		return slices.Concat(outer, own)
	case rule == InheritOff && !declared:
		return nil
	}
	return own
}

// unsupportedFilterDirectives returns the directives of filters that weir lacks. Those that would enable a filter are
// refused.
func unsupportedFilterDirectives() []directiveSpec {
	const rewriting = "replies are passed on as they are"
	specs := func(in Context, state State, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: argsAny, state: state, reason: rewriting, repeatable: true}, names)
	}
	return concatSpecs(
		specs(InLocation, Refused, "xslt_stylesheet"),
		specs(inHTTPAll, Ignored, "xml_entities xml_external_entities xslt_last_modified xslt_param xslt_string_param xslt_types"),
	)
}
