package filter

import (
	"bytes"
	"fmt"
	"slices"
)

// Limits on a command, as in nginx.
const (
	ssiNameLimit  = 32 // maximum bytes in a command or parameter name
	ssiParamLimit = 16
)

// ssiCommand is an SSI command, parsed byte by byte after ssiPrefix: `name parameter="value" -->`.
type ssiCommand struct {
	name       []byte
	params     []ssiParam
	parseErr   string // empty if the command is well-formed
	valueLimit int

	state  ssiState
	dashes int // dashes of the closing "-->" seen so far
}

type ssiParam struct {
	name, value []byte
	quote       byte
}

// ssiState is the state of the command parser.
type ssiState uint8

const (
	ssiBeforeName ssiState = iota
	ssiName
	ssiBeforeParam
	ssiParamName
	ssiBeforeEqual
	ssiBeforeValue
	ssiValue
	ssiEscaped // after a backslash in a value
	ssiAfterValue
	ssiEnding
	ssiSkipInvalid // skipping the rest of a malformed command
)

// parseByte consumes one byte and reports whether it ends the command.
func (s *ssiCommand) parseByte(c byte) (end bool) {
	switch s.state {
	case ssiBeforeName, ssiName:
		s.parseName(c)
	case ssiBeforeParam, ssiParamName, ssiBeforeEqual, ssiBeforeValue:
		s.parseParam(c)
	case ssiValue, ssiEscaped:
		s.parseValue(c)
	case ssiAfterValue:
		switch {
		case isBlank(c):
			s.state = ssiBeforeParam
		case c == '-':
			s.state, s.dashes = ssiEnding, 1
		default:
			p := s.currentParam()
			s.fail(c, `unexpected "%c" symbol after "%s" value of "%s" parameter in "%s" SSI command`, c, p.value, p.name, s.name)
		}
	case ssiEnding:
		if c != "-->"[s.dashes] {
			s.fail(c, `unexpected "%c" symbol in "%s" SSI command`, c, s.name)
			return false
		}
		s.dashes++
		return c == '>'
	case ssiSkipInvalid:
		if c == '-' {
			s.dashes++
			return false
		}
		end = c == '>' && s.dashes >= 2
		s.dashes = 0
	}
	return end
}

// fail records a syntax error at c. The rest of the command is skipped.
func (s *ssiCommand) fail(c byte, format string, args ...any) {
	s.parseErr, s.state, s.dashes = fmt.Sprintf(format, args...), ssiSkipInvalid, 0
	if c == '-' {
		s.dashes = 1
	}
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

func (s *ssiCommand) parseName(c byte) {
	switch {
	case s.state == ssiBeforeName:
		if !isBlank(c) {
			s.name, s.state = append(s.name, c), ssiName
		}
	case isBlank(c):
		s.state = ssiBeforeParam
	case c == '-':
		s.state, s.dashes = ssiEnding, 1
	case len(s.name) == ssiNameLimit:
		s.fail(c, `the "%s%c..." SSI command is too long`, s.name, c)
	default:
		s.name = append(s.name, c)
	}
}

// currentParam returns the parameter being parsed.
func (s *ssiCommand) currentParam() *ssiParam { return &s.params[len(s.params)-1] }

// parseParam parses a parameter up to the opening quote of its value.
func (s *ssiCommand) parseParam(c byte) {
	if s.state == ssiBeforeParam {
		switch {
		case isBlank(c):
		case c == '-':
			s.state, s.dashes = ssiEnding, 1
		case len(s.params) > ssiParamLimit: // already over the limit
			s.state = ssiParamName
		default:
			s.params, s.state = append(s.params, ssiParam{name: []byte{c}}), ssiParamName
		}
		return
	}
	p := s.currentParam()
	switch {
	case s.state != ssiParamName && isBlank(c):
	case s.state != ssiBeforeValue && c == '=':
		s.state = ssiBeforeValue
	case s.state == ssiBeforeValue && (c == '"' || c == '\''):
		p.quote, p.value, s.state = c, nil, ssiValue
	case s.state == ssiBeforeValue:
		s.fail(c, `unexpected "%c" symbol before value of "%s" parameter in "%s" SSI command`, c, p.name, s.name)
	case s.state == ssiBeforeEqual:
		s.fail(c, `unexpected "%c" symbol after "%s" parameter in "%s" SSI command`, c, p.name, s.name)
	case isBlank(c):
		s.state = ssiBeforeEqual
	case c == '-':
		s.fail(c, `invalid "%s%c" parameter in "%s" SSI command`, p.name, c, s.name)
	case len(p.name) == ssiNameLimit:
		s.fail(c, `too long "%s%c..." parameter in "%s" SSI command`, p.name, c, s.name)
	default:
		p.name = append(p.name, c)
	}
}

func (s *ssiCommand) parseValue(c byte) {
	p := s.currentParam()
	switch {
	case s.state == ssiValue && c == p.quote:
		s.state = ssiAfterValue
		return
	case len(p.value) == s.valueLimit:
		s.fail(c, `too long "%s%c..." value of "%s" parameter in "%s" SSI command`, p.value, c, p.name, s.name)
		return
	case s.state == ssiValue && c == '\\':
		s.state = ssiEscaped
	default:
		s.state = ssiValue
	}
	p.value = append(p.value, c)
}

// source formats the command as it would appear in a page.
func (s *ssiCommand) source() []byte {
	var b bytes.Buffer
	b.WriteString(ssiPrefix)
	b.Write(s.name)
	for _, p := range s.params {
		fmt.Fprintf(&b, " %s=%c%s%c", p.name, p.quote, p.value, p.quote)
	}
	b.WriteString(" -->")
	return b.Bytes()
}

// value returns a parameter's value, or nil if it is absent.
func (s *ssiCommand) value(name string) []byte {
	for _, p := range s.params {
		if string(p.name) == name {
			return append([]byte{}, p.value...)
		}
	}
	return nil
}

// checkParams validates the parameters against known, whose first required names are mandatory.
func (s *ssiCommand) checkParams(known []string, required int) error {
	if len(s.params) > ssiParamLimit {
		return ssiErrorf(`too many SSI command parameters: "%s"`, s.name)
	}
	seen := map[string]bool{}
	for _, p := range s.params {
		name := string(p.name)
		if seen[name] {
			return ssiErrorf(`duplicate "%s" parameter in "%s" SSI command`, name, s.name)
		}
		seen[name] = true
		if !slices.Contains(known, name) {
			return ssiErrorf(`invalid parameter name: "%s" in "%s" SSI command`, name, s.name)
		}
	}
	for _, name := range known[:required] {
		if !seen[name] {
			return ssiErrorf(`mandatory "%s" parameter is absent in "%s" SSI command`, name, s.name)
		}
	}
	return nil
}
