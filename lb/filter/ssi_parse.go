package filter

import (
	"bytes"
	"fmt"
	"slices"
)

// Size limits for an SSI command, as in nginx.
const (
	ssiMaxNameLen = 32 // maximum bytes in a command or parameter name
	ssiMaxParams  = 16
)

// ssiCommand is an SSI command, parsed byte by byte after ssiCommandPrefix: `name parameter="value" -->`.
type ssiCommand struct {
	name        []byte
	params      []ssiParam
	parseErr    string // empty if the command is well-formed
	maxValueLen int

	state         ssiParseState
	closingDashes int // dashes of the closing "-->" seen so far
}

type ssiParam struct {
	name, value []byte
	quote       byte
}

// ssiParseState is the state of the command parser.
type ssiParseState uint8

const (
	ssiBeforeName ssiParseState = iota
	ssiInName
	ssiBeforeParam
	ssiInParamName
	ssiBeforeEqual
	ssiBeforeValue
	ssiInValue
	ssiAfterBackslash // after a backslash in a value
	ssiAfterValue
	ssiInClosingTag
	ssiSkipInvalid // skipping the rest of a malformed command
)

// parseByte consumes one byte and reports whether it ends the command.
func (s *ssiCommand) parseByte(c byte) (end bool) {
	switch s.state {
	case ssiBeforeName, ssiInName:
		s.parseName(c)
	case ssiBeforeParam, ssiInParamName, ssiBeforeEqual, ssiBeforeValue:
		s.parseParam(c)
	case ssiInValue, ssiAfterBackslash:
		s.parseValue(c)
	case ssiAfterValue:
		switch {
		case isBlank(c):
			s.state = ssiBeforeParam
		case c == '-':
			s.state = ssiInClosingTag
			s.closingDashes = 1
		default:
			p := s.currentParam()
			s.setSyntaxError(c, `unexpected "%c" symbol after "%s" value of "%s" parameter in "%s" SSI command`, c, p.value, p.name, s.name)
		}
	case ssiInClosingTag:
		if c != "-->"[s.closingDashes] {
			s.setSyntaxError(c, `unexpected "%c" symbol in "%s" SSI command`, c, s.name)
			return false
		}
		s.closingDashes++
		return c == '>'
	case ssiSkipInvalid:
		if c == '-' {
			s.closingDashes++
			return false
		}
		end = c == '>' && s.closingDashes >= 2
		s.closingDashes = 0
	}
	return end
}

// setSyntaxError records a syntax error at c. The rest of the command is skipped.
func (s *ssiCommand) setSyntaxError(c byte, format string, args ...any) {
	s.parseErr = fmt.Sprintf(format, args...)
	s.state = ssiSkipInvalid
	s.closingDashes = 0
	if c == '-' {
		s.closingDashes = 1
	}
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

func (s *ssiCommand) parseName(c byte) {
	switch {
	case s.state == ssiBeforeName:
		if !isBlank(c) {
			s.name = append(s.name, c)
			s.state = ssiInName
		}
	case isBlank(c):
		s.state = ssiBeforeParam
	case c == '-':
		s.state = ssiInClosingTag
		s.closingDashes = 1
	case len(s.name) == ssiMaxNameLen:
		s.setSyntaxError(c, `the "%s%c..." SSI command is too long`, s.name, c)
	default:
		s.name = append(s.name, c)
	}
}

func (s *ssiCommand) currentParam() *ssiParam { return &s.params[len(s.params)-1] }

// parseParam parses a parameter up to the opening quote of its value.
func (s *ssiCommand) parseParam(c byte) {
	if s.state == ssiBeforeParam {
		switch {
		case isBlank(c):
		case c == '-':
			s.state = ssiInClosingTag
			s.closingDashes = 1
		case len(s.params) > ssiMaxParams: // do not store more parameters; checkParams rejects the command
			s.state = ssiInParamName
		default:
			s.params = append(s.params, ssiParam{name: []byte{c}})
			s.state = ssiInParamName
		}
		return
	}
	p := s.currentParam()
	switch {
	case s.state != ssiInParamName && isBlank(c):
	case s.state != ssiBeforeValue && c == '=':
		s.state = ssiBeforeValue
	case s.state == ssiBeforeValue && (c == '"' || c == '\''):
		p.quote = c
		p.value = nil
		s.state = ssiInValue
	case s.state == ssiBeforeValue:
		s.setSyntaxError(c, `unexpected "%c" symbol before value of "%s" parameter in "%s" SSI command`, c, p.name, s.name)
	case s.state == ssiBeforeEqual:
		s.setSyntaxError(c, `unexpected "%c" symbol after "%s" parameter in "%s" SSI command`, c, p.name, s.name)
	case isBlank(c):
		s.state = ssiBeforeEqual
	case c == '-':
		s.setSyntaxError(c, `invalid "%s%c" parameter in "%s" SSI command`, p.name, c, s.name)
	case len(p.name) == ssiMaxNameLen:
		s.setSyntaxError(c, `too long "%s%c..." parameter in "%s" SSI command`, p.name, c, s.name)
	default:
		p.name = append(p.name, c)
	}
}

func (s *ssiCommand) parseValue(c byte) {
	p := s.currentParam()
	switch {
	case s.state == ssiInValue && c == p.quote:
		s.state = ssiAfterValue
		return
	case len(p.value) == s.maxValueLen:
		s.setSyntaxError(c, `too long "%s%c..." value of "%s" parameter in "%s" SSI command`, p.value, c, p.name, s.name)
		return
	case s.state == ssiInValue && c == '\\':
		s.state = ssiAfterBackslash
	default:
		s.state = ssiInValue
	}
	p.value = append(p.value, c)
}

// sourceText formats the command as it would appear in a page.
func (s *ssiCommand) sourceText() []byte {
	var b bytes.Buffer
	b.WriteString(ssiCommandPrefix)
	b.Write(s.name)
	for _, p := range s.params {
		fmt.Fprintf(&b, " %s=%c%s%c", p.name, p.quote, p.value, p.quote)
	}
	b.WriteString(" -->")
	return b.Bytes()
}

// paramValue returns a parameter's value, or nil if it is absent.
func (s *ssiCommand) paramValue(name string) []byte {
	for _, p := range s.params {
		if string(p.name) == name {
			return append([]byte{}, p.value...)
		}
	}
	return nil
}

// checkParams returns an error for unknown, duplicate or missing parameters. The names in known[:required] are
// mandatory.
func (s *ssiCommand) checkParams(known []string, required int) error {
	if len(s.params) > ssiMaxParams {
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
