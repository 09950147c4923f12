package filter

import (
	"bytes"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// lookupVariable returns the value of a variable. It tries the captures of the last regex match, then the page's
// variables, then the configuration's.
func (w *ssiPage) lookupVariable(name []byte) (value []byte, found bool) {
	lower := string(ascii.ToLower(name))
	if len(lower) == 1 && '0' <= lower[0] && lower[0] <= '9' {
		if value, found = w.shared.Captures.Group(int(lower[0] - '0')); found {
			return value, true
		}
	}
	if value, found = w.shared.Variables[lower]; found {
		return value, true
	}
	v, known := w.table.Find(lower)
	if !known {
		return nil, false
	}
	return v.Get(w.r)
}

// expand substitutes variables in a parameter value and removes escaping backslashes.
func (w *ssiPage) expand(text []byte) ([]byte, error) {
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
			case w.r.Failed():
				return nil, ssiError("")
			case len(out)+len(value) > variable.MaxSize:
				return nil, w.sizeLimitError()
			}
			out, i = append(out, value...), n
		case text[i] == '\\':
			if i++; i == len(text) {
				break
			}
			if !strings.ContainsRune(`\'"$`, rune(text[i])) {
				out = append(out, '\\')
			}
			out, i = append(out, text[i]), i+1
		default:
			out, i = append(out, text[i]), i+1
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
	return c == '_' || '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
}

// evalCondition evaluates `$a`, `$a = text` or `$a != text`, where text may be a /regex/.
func (w *ssiPage) evalCondition(expr []byte) (bool, error) {
	n := 0
	for n < len(expr) && (isWordByte(expr[n]) || strings.IndexByte(`${}"'`, expr[n]) >= 0) {
		n++
	}
	left, err := w.expand(ascii.ToLower(expr[:n]))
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
		if right, differs = bytes.CutPrefix(rest, []byte("!=")); !differs {
			return false, ssiErrorf(`invalid expression in "%s"`, expr)
		}
	}
	right = bytes.TrimLeft(right, " ")
	if len(right) < 2 || right[0] != '/' {
		if bytes.HasPrefix(right, []byte(`\/`)) {
			right = right[1:]
		}
		right, err = w.expand(right)
		return bytes.Equal(left, right) == same, err
	}
	if right[len(right)-1] != '/' {
		return false, ssiErrorf(`invalid expression in "%s"`, expr)
	}
	matched, err := w.matchRegex(left, right[1:len(right)-1])
	return matched == same, err
}

// ssiPatternLimit bounds a regular expression into which variables were expanded: compiling can take 1000 times its size.
const ssiPatternLimit = 1 << 10

// matchRegex matches text against a regular expression and stores its captures as page variables.
func (w *ssiPage) matchRegex(text, pattern []byte) (bool, error) {
	pattern, err := w.expand(pattern)
	if err != nil {
		return false, err
	}
	if len(pattern) > max(ssiPatternLimit, int(w.ValueLength)) {
		w.shared.Failed = true
		return false, ssiErrorf(`too long regular expression "%.32s..."`, pattern)
	}
	regex, err := variable.CompileRegex(nil, config.Regex{Pattern: string(pattern)})
	if err != nil {
		return false, ssiError(err.Error())
	}
	pairs, err := regex.Find(text)
	if err != nil {
		w.shared.Failed = true
		return false, ssiError(err.Error())
	}
	if pairs == nil {
		return false, nil
	}
	w.shared.Captures.Set(text, pairs)
	for name, group := range regex.Names() {
		value, _ := w.shared.Captures.Group(group)
		if err := w.setVariable([]byte(name), bytes.Clone(value)); err != nil { // a subslice would keep all of text alive
			return false, err
		}
	}
	return true, nil
}

// ssiEncoding is how echo encodes values. It stays in effect until the page changes it.
type ssiEncoding uint8

const (
	ssiEntities ssiEncoding = iota
	ssiURL
	ssiPlain
)

// echo writes the value of a variable.
func (w *ssiPage) echo(dst []byte) ([]byte, error) {
	c := &w.command
	value, found := w.lookupVariable(c.value("var"))
	if !found {
		if value = c.value("default"); value == nil {
			value = []byte("(none)")
		}
	}
	if len(value) == 0 {
		return dst, nil
	}
	switch encoding := c.value("encoding"); string(encoding) {
	case "none":
		w.encoding = ssiPlain
	case "url":
		w.encoding = ssiURL
	case "entity":
		w.encoding = ssiEntities
	default:
		if encoding != nil {
			w.r.LogError(errorlog.Error, `unknown encoding "`+string(encoding)+`" in the "echo" command`)
		}
	}
	switch w.encoding {
	case ssiPlain:
		return append(dst, value...), nil
	case ssiURL:
		return appendURLEscaped(dst, value), nil
	}
	return request.AppendHTMLEscaped(dst, value), nil
}

// appendURLEscaped appends text, percent-encoding the bytes that are unsafe in a URL inside HTML.
func appendURLEscaped(dst, text []byte) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range text {
		if c > ' ' && c < 0x7f && strings.IndexByte("\"#%'<>\\^`{|}", c) < 0 {
			dst = append(dst, c)
			continue
		}
		dst = append(dst, '%', digits[c>>4], digits[c&0xf])
	}
	return dst
}
