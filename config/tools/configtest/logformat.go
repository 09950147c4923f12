package configtest

import (
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// logFormat reads the lines that a log_format writes.
type logFormat struct {
	name      string
	isEscaped bool
	start     string // the text before the first variable
	parts     []formatPart
}

// formatPart is a variable and the text after it.
type formatPart struct {
	variable, literal string
	isUsed            bool // see usedVariables
}

// variablePattern matches a variable in the configuration.
var variablePattern = regexp.MustCompile(`\$(?:\{\w+\}|\w+)`)

func variableName(reference string) string { return ascii.ToLower(strings.Trim(reference, "${}")) }

func compileLogFormat(conf *config.LogFormat) *logFormat {
	text := strings.TrimRight(conf.Format.Value, " \t\r\n")
	literals := variablePattern.Split(text, -1)
	f := &logFormat{name: conf.Name, isEscaped: conf.Escape != config.EscapeNone, start: literals[0]}
	for i, reference := range variablePattern.FindAllString(text, -1) {
		name := variableName(reference)
		f.parts = append(f.parts, formatPart{variable: name, literal: literals[i+1], isUsed: usedVariables[name]})
	}
	return f
}

func (f *logFormat) literalSize() int {
	size := len(f.start)
	for _, part := range f.parts {
		size += len(part.literal)
	}
	return size
}

// lacks returns the variables without which the format is useless, or "".
func (f *logFormat) lacks() string {
	fields := logFields{}
	for _, part := range f.parts {
		fields[part.variable] = ""
	}
	return fields.lacks()
}

// maxMatchSteps bounds the backtracking in one line.
const maxMatchSteps = 5000

// match returns the values in a line of this format.
func (f *logFormat) match(line string) (fields logFields, ok bool) {
	rest, ok := strings.CutPrefix(line, f.start)
	if !ok {
		return nil, false
	}
	m := lineMatcher{format: f, values: make([]string, len(f.parts))}
	if !m.matchFrom(0, rest) {
		return nil, false
	}
	fields = logFields{}
	for i, part := range f.parts {
		switch value := m.values[i]; {
		case !part.isUsed:
		case f.isEscaped || value == "-":
			fields[part.variable] = decodeLogValue(value)
		default:
			fields[part.variable] = value
		}
	}
	return fields, true
}

// lineMatcher splits a line into the values of a format.
type lineMatcher struct {
	format *logFormat
	values []string
	steps  int
}

// matchFrom gives part i the shortest value with which the other parts match too.
func (m *lineMatcher) matchFrom(i int, rest string) bool {
	parts := m.format.parts
	if i == len(parts) {
		return rest == ""
	}
	part := parts[i]
	limit := len(rest)
	if m.format.isEscaped {
		limit = indexQuote(rest)
	}
	if i == len(parts)-1 {
		value, ok := strings.CutSuffix(strings.TrimRight(rest, " \t"), part.literal)
		m.values[i] = value
		return ok && len(value) <= limit && canBeValueOf(part.variable, value)
	}
	for end := m.minLength(i, rest); end <= limit && m.steps < maxMatchSteps; end++ {
		m.steps++
		n := strings.Index(rest[end:], part.literal)
		end += n
		if n < 0 || end > limit {
			break
		}
		m.values[i] = rest[:end]
		if canBeValueOf(part.variable, rest[:end]) && m.matchFrom(i+1, rest[end+len(part.literal):]) {
			return true
		}
	}
	return false
}

// minLength separates the variables of "$uri$is_args$args", which have no text between them.
func (m *lineMatcher) minLength(i int, rest string) int {
	part := m.format.parts[i]
	switch {
	case part.literal != "":
	case part.variable == "is_args" && strings.HasPrefix(rest, "?"):
		return 1
	case m.format.parts[i+1].variable == "is_args":
		end := strings.IndexAny(rest+" ", "?\" \t|")
		if !strings.HasPrefix(rest[end:], "?") && m.format.isEscaped { // "-" stands for the missing $args
			return len(strings.TrimSuffix(rest[:end], "-"))
		}
		return end
	}
	return 0
}

// canBeValueOf reports whether a variable can have a logged value. That decides where a value without quotes ends.
func canBeValueOf(variable, value string) bool {
	if variable == "status" {
		return isStatus(value)
	}
	if value == "-" || value == "" {
		return true
	}
	switch variable {
	case "remote_addr":
		_, err := netip.ParseAddr(value)
		return err == nil || value == "unix:"
	case "scheme":
		return value == "http" || value == "https"
	case "is_args":
		return value == "?"
	case "host", "http_host":
		return !strings.ContainsAny(value, " /") && strings.Contains(value, "[") == strings.Contains(value, "]")
	case "request_method", "server_name", "request_id":
		return !strings.Contains(value, " ")
	case "request_uri", "uri":
		return value[0] == '/' || value == "*"
	case "server_protocol":
		return strings.HasPrefix(value, "HTTP/")
	case "server_port", "remote_port", "body_bytes_sent", "bytes_sent", "request_length", "request_time", "msec":
		return strings.Trim(value, "0123456789.") == ""
	case "time_local":
		return strings.Count(value, " ") == 1 || !strings.Contains(value, "/")
	case "http_x_forwarded_for":
		return !strings.HasSuffix(value, ",")
	}
	isList := strings.HasPrefix(variable, "upstream_") && !strings.HasPrefix(variable, "upstream_http_")
	return !isList || isAttemptList(value)
}

func isStatus(text string) bool {
	return text != "" && len(text) <= 3 && strings.Trim(text, "0123456789") == ""
}

// isAttemptList reports whether text has the form of $upstream_addr: words with ", " or " : " between them.
func isAttemptList(text string) bool {
	for word := range strings.SplitSeq(strings.ReplaceAll(text, " : ", ", "), ", ") {
		if word == ":" || strings.ContainsAny(word, " ,") {
			return false
		}
	}
	return true
}

// indexQuote returns the index of the first double quote that is not escaped, or the length of text.
func indexQuote(text string) int {
	if i := strings.IndexByte(text, '"'); i >= 0 && !strings.Contains(text[:i], `\`) {
		return i
	}
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			return i
		case '\\':
			i++
		}
	}
	return len(text)
}

// decodeLogValue reverses escape=default and escape=json. "-" stands for no value.
func decodeLogValue(text string) string {
	if text == "-" {
		return ""
	}
	if !strings.Contains(text, `\`) {
		return text
	}
	var value []byte
	for {
		plain, escaped, ok := strings.Cut(text, `\`)
		value = append(value, plain...)
		if !ok || escaped == "" {
			return string(value)
		}
		c, isRune, rest, err := strconv.UnquoteChar(text[len(plain):], '"')
		switch {
		case err != nil: // such as JSON's \/
			rest = escaped
		case isRune:
			value = utf8.AppendRune(value, c)
		default:
			value = append(value, byte(c))
		}
		text = rest
	}
}
