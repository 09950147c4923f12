package filter

import (
	"bytes"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// lookupVariable returns the value of a variable. It tries the captures of the last regex match, then the page's
// variables, then the configuration's.
func (w *ssiPageRewriter) lookupVariable(name []byte) (value []byte, found bool) {
	lower := string(ascii.ToLower(name))
	if len(lower) == 1 && '0' <= lower[0] && lower[0] <= '9' {
		value, found = w.sharedState.Captures.Group(int(lower[0] - '0'))
		if found {
			return value, true
		}
	}
	value, found = w.sharedState.Variables[lower]
	if found {
		return value, true
	}
	v, known := w.variables.Find(lower)
	if !known {
		return nil, false
	}
	return v.Get(w.r)
}

// expandVariables substitutes variables in a parameter value and removes escaping backslashes.
func (w *ssiPageRewriter) expandVariables(text []byte) ([]byte, error) {
	out := make([]byte, 0, len(text))
	for i := 0; i < len(text); {
		switch {
		case text[i] == '$':
			name, n, err := parseSSIVariable(text, i+1)
			if err != nil {
				return nil, err
			}
			value, _ := w.lookupVariable(name)
			switch {
			case w.r.EvalFailed():
				return nil, ssiError("")
			case len(out)+len(value) > variable.MaxBytesPerRequest:
				return nil, w.sizeLimitError()
			}
			out = append(out, value...)
			i = n
		case text[i] == '\\':
			i++
			if i == len(text) {
				break
			}
			if !strings.ContainsRune(`\'"$`, rune(text[i])) {
				out = append(out, '\\')
			}
			out = append(out, text[i])
			i = i + 1
		default:
			out = append(out, text[i])
			i = i + 1
		}
	}
	return out, nil
}

// parseSSIVariable returns the variable name that starts at offset from, and the offset after it.
func parseSSIVariable(text []byte, from int) (name []byte, end int, err error) {
	bracket := from < len(text) && text[from] == '{'
	if bracket {
		from++
	}
	for end = from; end < len(text) && isWordByte(text[end]); end++ {
	}
	name = text[from:end]
	if bracket {
		if end == len(text) || text[end] != '}' {
			return nil, 0, ssiErrorf(`the closing bracket in "%s" variable is missing`, name)
		}
		end++
	}
	if len(name) == 0 {
		return nil, 0, ssiErrorf(`invalid variable name in "%s"`, text)
	}
	return name, end, nil
}

func isWordByte(c byte) bool {
	return c == '_' || ('0' <= c && c <= '9') || ('a' <= c|0x20 && c|0x20 <= 'z')
}

// evalCondition evaluates `$a`, `$a = text` or `$a != text`, where text may be a /regex/.
func (w *ssiPageRewriter) evalCondition(expr []byte) (bool, error) {
	n := 0
	for n < len(expr) && (isWordByte(expr[n]) || strings.IndexByte(`${}"'`, expr[n]) >= 0) {
		n++
	}
	left, err := w.expandVariables(ascii.ToLower(expr[:n]))
	if err != nil {
		return false, err
	}
	rest := bytes.TrimLeft(expr[n:], " ")
	if len(rest) == 0 {
		return len(left) > 0, nil
	}
	right, same := bytes.CutPrefix(rest, []byte("="))
	if !same {
		var differs bool
		right, differs = bytes.CutPrefix(rest, []byte("!="))
		if !differs {
			return false, ssiErrorf(`invalid expression in "%s"`, expr)
		}
	}
	right = bytes.TrimLeft(right, " ")
	if len(right) < 2 || right[0] != '/' {
		if bytes.HasPrefix(right, []byte(`\/`)) {
			right = right[1:]
		}
		right, err = w.expandVariables(right)
		return bytes.Equal(left, right) == same, err
	}
	if right[len(right)-1] != '/' {
		return false, ssiErrorf(`invalid expression in "%s"`, expr)
	}
	matched, err := w.matchRegex(left, right[1:len(right)-1])
	return matched == same, err
}

// ssiMaxRegexLen limits the length of a regular expression after variable expansion, unless ssi_value_length is larger.
// Compiling one can take 1000 times its size.
const ssiMaxRegexLen = 1 << 10

// matchRegex matches text against a regular expression and stores its captures as page variables.
func (w *ssiPageRewriter) matchRegex(text, pattern []byte) (bool, error) {
	pattern, err := w.expandVariables(pattern)
	if err != nil {
		return false, err
	}
	if len(pattern) > max(ssiMaxRegexLen, int(w.ValueLength)) {
		w.sharedState.EvalFailed = true
		return false, ssiErrorf(`too long regular expression "%.32s..."`, pattern)
	}
	regex, err := variable.CompileRegex(nil, config.Regex{Pattern: string(pattern)})
	if err != nil {
		return false, ssiError(err.Error())
	}
	pairs, err := regex.Find(text)
	if err != nil {
		w.sharedState.EvalFailed = true
		return false, ssiError(err.Error())
	}
	if pairs == nil {
		return false, nil
	}
	w.sharedState.Captures.Set(text, pairs)
	for name, group := range regex.NamedGroups() {
		value, _ := w.sharedState.Captures.Group(group)
		if err := w.setVariable([]byte(name), bytes.Clone(value)); err != nil { // a subslice would keep all of text alive
			return false, err
		}
	}
	return true, nil
}

// ssiEncoding is how the SSI "echo" command escapes values. It stays in effect until the page changes it.
type ssiEncoding uint8

const (
	ssiEncodingEntity ssiEncoding = iota
	ssiEncodingURL
	ssiEncodingNone
)

// runEcho executes the SSI "echo" command, which writes the value of a variable.
func (w *ssiPageRewriter) runEcho(dst []byte) ([]byte, error) {
	c := &w.command
	value, found := w.lookupVariable(c.paramValue("var"))
	if !found {
		value = c.paramValue("default")
		if value == nil {
			value = []byte("(none)")
		}
	}
	if len(value) == 0 {
		return dst, nil
	}
	switch encoding := c.paramValue("encoding"); string(encoding) {
	case "none":
		w.echoEncoding = ssiEncodingNone
	case "url":
		w.echoEncoding = ssiEncodingURL
	case "entity":
		w.echoEncoding = ssiEncodingEntity
	default:
		if encoding != nil {
			w.r.LogError(errorlog.Error, `unknown encoding "`+string(encoding)+`" in the "echo" command`)
		}
	}
	switch w.echoEncoding {
	case ssiEncodingNone:
		return append(dst, value...), nil
	case ssiEncodingURL:
		return request.AppendPercentEncoded(dst, value, "\"#%'<>\\^`{|}"), nil // these characters are unsafe in a URL inside HTML
	}
	return request.AppendHTMLEscaped(dst, value), nil
}
