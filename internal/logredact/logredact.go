// Package logredact removes what clients and backends have sent from the error log message of a request, so that people without
// access to the log may read it.
//
// It relies on a convention of these messages: foreign text stands in double quotes, except for paths, URLs and the host names of
// the resolver. Quotes within it need not be escaped. Quoted text is hidden unless this package knows what it is.
package logredact

import (
	"regexp"
	"strings"
)

// Hidden replaces the text that is removed.
const Hidden = "…"

// Limits in bytes.
const (
	maxMessageLen = 512
	maxNameLen    = 200
)

var (
	// publicStart matches a message up to the end of a first quoted text that comes from weir or its configuration.
	publicStart = regexp.MustCompile(`^(?:[^"]*(?:zone|variable|OIDC provider) "[^"]*"|` +
		`[^":]*"(?:Content-Length|Transfer-Encoding|alias|auth_jwt_key_file|auth_jwt_key_request|charset_map|oidc_provider)")`)
	// beforeName matches the text before a quoted path or host name.
	beforeName = regexp.MustCompile(`(?:^|\(\) |while processing |named location |index of |does not match |in upstream )$`)
	// unquotedName matches a path, a URL or a host name, as its only group that is not empty.
	unquotedName = regexp.MustCompile(`^(.+) could not be resolved|defined to resolve (.+)|(?:^|[ (])((?:\w+:/)?/.*?)(?:: |$)`)
)

// Message returns message without foreign text. A path or host name stays, without its query, if mayShow is not nil and accepts it.
func Message(message string, mayShow func(name string) bool) string {
	var out strings.Builder
	for out.Len() < maxMessageLen {
		public := publicStart.FindString(message)
		if public == "" || unquotedName.MatchString(public) {
			out.WriteString(redactQuoted(message, mayShow))
			break
		}
		out.WriteString(public)
		message = message[len(public):]
	}
	return strings.Clone(strings.ToValidUTF8(out.String()[:min(out.Len(), maxMessageLen)], "?"))
}

// redactQuoted treats everything from the first to the last quote as one value.
func redactQuoted(text string, mayShow func(string) bool) string {
	before, rest, hasQuote := strings.Cut(text, `"`)
	if !hasQuote {
		return redactUnquoted(text, mayShow)
	}
	value := Hidden
	after := ""
	if end := strings.LastIndexByte(rest, '"'); end >= 0 {
		after = rest[end+1:]
		if beforeName.MatchString(before) {
			value = redactName(rest[:end], mayShow)
		}
	}
	return redactUnquoted(before, mayShow) + `"` + value + `"` + redactUnquoted(after, mayShow)
}

func redactUnquoted(text string, mayShow func(string) bool) string {
	var out strings.Builder
	copied := 0
	for _, match := range unquotedName.FindAllStringSubmatchIndex(text, -1) {
		start := max(match[2], match[4], match[6])
		end := max(match[3], match[5], match[7])
		out.WriteString(text[copied:start] + redactName(text[start:end], mayShow))
		copied = end
	}
	return out.String() + text[copied:]
}

func redactName(name string, mayShow func(string) bool) string {
	if i := strings.IndexAny(name, "?;#"); i >= 0 {
		name = name[:i+1] + Hidden
	}
	mayHavePassword := strings.LastIndexByte(name, '@') > 0
	isPlain := len(name) <= maxNameLen && !strings.Contains(name, `"`) && !mayHavePassword
	if !isPlain || mayShow == nil || !mayShow(name) {
		return Hidden
	}
	return name
}
