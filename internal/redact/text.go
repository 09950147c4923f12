package redact

import (
	"fmt"
	"net/netip"
	"path"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/errorlog"
)

// The punctuation that is not part of a word.
const openers, closers = `([`, `)],;:.`

var (
	// tokenPattern matches a quotation or a word. Messages do not always escape the quotes in a value, so a quotation ends only at a
	// quote that also ends a word.
	tokenPattern  = lazyRegexp(`(?s)([^\s"]*)"((?:\\.|[^\\])*?(?:\\$)?)("[)\],;:.]*(?:\s|$)|$)|[^\s"]+`)
	sourcePattern = lazyRegexp(`^[\w./@-]+\.go:\d+$`)

	isQuantity = matcher(`[#*-]?\d{1,5}(?:\.\d{1,3})?(?:%|x|xx|[kKmMgG]i?B?|/s)?`, `(?:\d{1,5}(?:\.\d+)?(?:[nµm]?s|[mhd])){1,3}`,
		`\d{4}-\d\d-\d\d(?:T[\d:.]{8,18}(?:Z|[+-]\d\d:\d\d))?`, `\d\d:\d\d(?::\d\d)?`, `(?:HTTP/|TLSv|weir/|go)\d(?:\.\d{1,3}){0,2}`)
	isInteger = matcher(`\d{1,19}`)
	// precedesCount matches the words after which a long number is no secret.
	precedesCount = matcher(`(?:\w+[_-])?(?:index|term|pid|PID|process|size|body:|of)`)
	isMethod      = matcher(httpMethods)
	isErrorLabel  = matcher(`(?:err|error|reason|cause)=`)
)

// Text redacts a message. It keeps the words of weir's own messages, known names, addresses, times and small numbers. Messages quote what
// comes from outside, so a quotation stays only if it is a known name.
func (r *Redactor) Text(text string) string {
	var out strings.Builder
	copied := 0
	previous := ""
	for _, at := range tokenPattern().FindAllStringSubmatchIndex(text, -1) {
		out.WriteString(text[copied:at[0]])
		copied = at[1]
		token := text[at[0]:at[1]]
		if at[2] < 0 {
			out.WriteString(r.word(token, previous))
		} else {
			label := text[at[2]:at[3]]
			out.WriteString(r.word(label, "") + `"` + r.quotation(text[at[4]:at[5]], label) + text[at[6]:at[7]])
		}
		previous = strings.TrimLeft(token, openers)
	}
	return out.String()
}

func (r *Redactor) quotation(text, label string) string {
	_, addrErr := netip.ParseAddrPort(text)
	switch {
	case r.names[text], r.directives[text], addrErr == nil && isAddress(text):
		return text
	case isErrorLabel(label), strings.HasPrefix(text, "weir "), strings.HasPrefix(text, "sudo weir"):
		return r.Text(strings.ReplaceAll(text, `\"`, `"`))
	}
	return r.resource(text)
}

// resource keeps the known beginning of a path or a URL, and hides any other text.
func (r *Redactor) resource(text string) string {
	if scheme, _, found := strings.Cut(text, "://"); found && isScheme(scheme) {
		return r.url(text)
	}
	return r.requestTarget(text)
}

// requestTarget keeps the longest prefix of a path that the configuration has too.
func (r *Redactor) requestTarget(target string) string {
	if !strings.HasPrefix(target, "/") {
		return r.keepIf(false, target)
	}
	known, _, hasQuery := strings.Cut(target, "?")
	suffix := ""
	if hasQuery {
		suffix = "?" + hidden
	}
	if known == "/" || r.names[known] {
		return known + suffix
	}
	for known != "" && !r.names[known] && !r.names[known+"/"] {
		known = known[:strings.LastIndexByte(known, '/')]
	}
	return known + "/" + hidden + suffix
}

// splitPunctuation separates a word from the punctuation around it.
func splitPunctuation(token string) (before, word, after string) {
	rest := strings.TrimLeft(token, openers)
	if len(rest) < len(token) && strings.Contains(strings.TrimRight(rest, closers), "]:") { // an IPv6 address with a port
		rest = token[len(token)-len(rest)-1:]
	}
	word = strings.TrimRight(rest, closers)
	word = strings.TrimSuffix(word, "(") // as in "connect()"
	return token[:len(token)-len(rest)], word, rest[len(word):]
}

func (r *Redactor) word(token, previous string) string {
	before, word, after := splitPunctuation(token)
	name, value, isPair := strings.Cut(word, "=")
	switch {
	case previous == "client:" && isAddress(word):
		word = hidden
	case word == "", r.isWord(word), r.isObject(word), isQuantity(word):
	case isInteger(word) && precedesCount(previous):
	case sourcePattern().MatchString(word) && r.words[strings.Split(path.Base(word), ":")[0]]:
		word = r.sourcePosition(word)
	case isPair && r.isWord(name):
		isCount := isInteger(value) && precedesCount(name)
		word = name + "=" + r.keepIf(isCount || r.isObject(value) || isHarmless(value), value)
	default:
		word = r.resource(word)
	}
	return before + word + after
}

// sourcePosition shortens a position in the stack of a panic to the package and the file.
func (r *Redactor) sourcePosition(position string) string {
	if dir := path.Base(path.Dir(position)); r.words[dir] {
		return dir + "/" + path.Base(position)
	}
	return path.Base(position)
}

// isWord reports whether weir's own messages have a word, which may be capitalized.
func (r *Redactor) isWord(word string) bool {
	return word != "" && (r.words[word] || r.directives[word] || r.words[ascii.ToLower(word[:1])+word[1:]])
}

// isObject reports whether text is a known name, which may have a port or a line number, or consists of addresses.
func (r *Redactor) isObject(text string) bool {
	if from, to, found := strings.Cut(text, "->"); found {
		return isAddress(from) && isAddress(to)
	}
	if colon := strings.LastIndexByte(text, ':'); colon > 0 && isQuantity(text[colon+1:]) && r.names[text[:colon]] {
		return true
	}
	return r.names[text] || isAddress(text)
}

func isAddress(text string) bool {
	_, addrErr := netip.ParseAddr(text)
	_, portErr := netip.ParseAddrPort(text)
	_, prefixErr := netip.ParsePrefix(text)
	isValid := addrErr == nil || portErr == nil || prefixErr == nil
	return isValid && !strings.Contains(text, "%") // the zone of an IPv6 address can be any text
}

// Log returns one line for each entry, in UTC.
func (r *Redactor) Log(entries []errorlog.Entry) (text []byte) {
	for _, e := range entries {
		text = fmt.Appendf(text, "%s [%s] ", e.Time.UTC().Format(errorlog.JSONTimeLayout), e.Level)
		if e.Conn != 0 {
			text = fmt.Appendf(text, "*%d ", e.Conn)
		}
		text = append(text, strings.Join(strings.Fields(r.Text(e.Message)), " ")...)
		if e.Server != "" {
			text = fmt.Appendf(text, ", server: %s", r.host(e.Server))
		}
		if words := strings.Fields(e.Request); len(words) > 1 {
			text = fmt.Appendf(text, `, request: "%s %s"`, r.keepIf(isMethod(words[0]), words[0]), r.resource(words[1]))
		}
		if e.Upstream != "" {
			text = fmt.Appendf(text, ", upstream: %q", r.quotation(e.Upstream, ""))
		}
		text = append(text, '\n')
	}
	return text
}
