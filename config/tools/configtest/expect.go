package configtest

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/dryrun"
)

// expectation is a line of the form "[no] [RECEIVER] SUBJECT [NAME] [VALUE | ~ REGEX]".
type expectation struct {
	line     int
	negated  bool
	receiver string // "backend" or "subrequest"; empty for the route and the response
	subject  string
	name     string // of a header or parameter
	value    string
	hasValue bool
	regex    *regexp.Regexp
}

var statusPattern = regexp.MustCompile(`^[1-9]([0-9][0-9]|xx)$`)

func parseExpectation(line string) (e expectation, err error) {
	word, rest := cutWord(line)
	subjects := []string{"status", "header", "body", "file", "server", "location", "upstream", "mirror"}
	otherKeywords := []string{"backend", "subrequest", "no", "client", "authenticated", "assume", "send", "reply"}
	if word == "no" {
		e.negated = true
		otherKeywords = otherKeywords[:2]
		word, rest = cutWord(rest)
	}
	if word == "backend" || word == "subrequest" {
		e.receiver = word
		subjects = []string{"method", "uri", "header", "param", "body", "address", "upstream"}
		otherKeywords = nil
		word, rest = cutWord(cmp.Or(rest, "upstream"))
	}
	if !slices.Contains(subjects, word) {
		return e, unknownKeyword(word, append(subjects, otherKeywords...))
	}
	e.subject = word
	if word == "header" || word == "param" {
		err = e.parseField(rest)
	} else {
		err = e.parseValue(rest)
	}
	if err == nil && e.negated {
		err = e.checkNegation()
	}
	return e, err
}

// checkNegation refuses what is probably mistyped. Such a value matches nothing, so the test could never fail.
func (e *expectation) checkNegation() error {
	text := e.value
	if e.regex != nil {
		text = strings.TrimPrefix(e.regex.String(), "(?i)")
	} else if e.subject == "body" || e.subject == "server" {
		return nil
	}
	switch {
	case e.hasValue && text == "":
		return errors.New(`remove the ":" to forbid any value, or write "~ ^$" to forbid an empty one`)
	case e.name != "" && strings.HasPrefix(e.value, "~"):
		return errors.New(`write a regular expression as "NAME ~ REGEX"`)
	case strings.HasPrefix(text, `"`) && strings.HasSuffix(text, `"`):
		return errors.New(`the quotes would be part of the value; remove them, or write them as \" in a regular expression`)
	case strings.Contains(text, " #"):
		return errors.New(`a comment needs a space after "#"; in a regular expression, write the character as \#`)
	}
	return nil
}

func (e *expectation) parseField(text string) error {
	e.name = headerName.FindString(text)
	rest := strings.TrimSpace(text[len(e.name):])
	switch {
	case e.name == "":
	case rest == "":
		return nil
	case strings.HasPrefix(rest, ": ~ "): // taken literally, its negation would always hold
		return e.parseRegex(rest[len(": ~ "):])
	case rest[0] == ':':
		e.value = strings.TrimSpace(rest[1:])
		e.hasValue = true
		return nil
	case rest[0] == '~':
		return e.parseRegex(rest[1:])
	}
	return fmt.Errorf(`invalid %s %q: want "NAME", "NAME: VALUE" or "NAME ~ REGEX"`, e.subject, text)
}

func (e *expectation) parseValue(text string) (err error) {
	e.value = text
	e.hasValue = text != ""
	switch {
	case text == "" && !e.negated:
		return fmt.Errorf("%q needs a value", e.label())
	case text == "", e.subject == "server":
	case e.subject == "location":
		e.value = normalizeLocation(text)
	case text[0] == '~':
		return e.parseRegex(text[1:])
	case e.subject == "status" && !statusPattern.MatchString(text):
		return fmt.Errorf("invalid status %q; use a code such as 200, or a class such as 2xx", text)
	case e.subject == "body":
		e.value, err = unquote(text)
	}
	return err
}

// normalizeLocation removes the spacing and quotes that a location may have in the configuration.
func normalizeLocation(text string) string {
	modifier := ""
	for _, m := range []string{"=", "^~", "~*", "~"} {
		if pattern, ok := strings.CutPrefix(text, m); ok {
			modifier = m + " "
			text = strings.TrimSpace(pattern)
			break
		}
	}
	if n := len(text); n >= 2 && text[0] == text[n-1] && strings.ContainsAny(text[:1], `"'`) {
		text = text[1 : n-1]
	}
	return modifier + text
}

// parseRegex parses what follows "~".
func (e *expectation) parseRegex(text string) (err error) {
	text, ignoresCase := strings.CutPrefix(text, "*")
	text = strings.TrimSpace(text)
	if text == "" {
		return errors.New(`"~" needs a regular expression`)
	}
	if ignoresCase {
		text = "(?i)" + text
	}
	e.regex, err = regexp.Compile(text)
	return err
}

func (e *expectation) label() string {
	return strings.TrimSpace(e.receiver + " " + e.subject + " " + e.name)
}

// check reports whether r meets the expectation, and describes what it has. Each value but a status passes through hide.
func (e *expectation) check(r *dryrun.Result, hide func(string) string) (actual string, ok bool) {
	values, unavailable := e.valuesIn(r)
	if unavailable != "" {
		return unavailable, false
	}
	var shown []string
	for _, v := range values {
		shown = append(shown, e.format(v, hide))
	}
	hasMatch := slices.ContainsFunc(values, func(value string) bool { return e.matches(value, r.Prefix) })
	return cmp.Or(strings.Join(shown, " and "), "none"), hasMatch != e.negated
}

func (e *expectation) matches(value, prefix string) bool {
	switch {
	case e.regex != nil:
		return e.regex.MatchString(value)
	case !e.hasValue:
		return value != "" || e.name != ""
	case e.subject == "status":
		return strings.HasPrefix(value, strings.TrimSuffix(e.value, "xx"))
	case e.subject == "file":
		return value == dryrun.AbsPath(prefix, e.value)
	case e.subject == "address":
		return value == e.value || slices.Contains(strings.Fields(e.value), value)
	}
	return value == e.value
}

// expected describes what the expectation asks for.
func (e *expectation) expected(mask *config.SecretMask) string {
	text := e.format(e.value, mask.HideInValue)
	switch {
	case e.regex != nil:
		text = "a match of " + mask.HideInText(e.regex.String())
	case !e.hasValue && e.negated:
		return "none"
	case !e.hasValue:
		return "any value"
	}
	if e.negated {
		return "anything but " + text
	}
	return text
}

func (e *expectation) format(value string, hide func(string) string) string {
	const maxShown = 500
	if e.subject != "status" {
		value = hide(value)
	}
	switch {
	case len(value) > maxShown:
		return fmt.Sprintf("%q… (%d bytes)", value[:maxShown], len(value))
	case e.subject == "body" || e.name != "":
		return strconv.Quote(value)
	}
	return value
}

// valuesIn returns the values of the subject. If the message that would have them is missing, it returns the reason, so that a
// negation does not hold by accident.
func (e *expectation) valuesIn(r *dryrun.Result) (values []string, unavailable string) {
	switch {
	case e.receiver == "subrequest":
		return e.valuesInRequest(r.Subrequest)
	case e.receiver == "backend", e.subject == "upstream":
		return e.valuesInRequest(r.Backend)
	case e.subject == "server":
		return []string{r.Server}, ""
	case e.subject == "location":
		return []string{r.Location}, ""
	case e.subject == "file" && r.File == "":
		return nil, ""
	case e.subject == "file":
		return []string{r.File}, ""
	case e.subject == "mirror":
		return r.Mirrors, ""
	case e.subject == "status" && r.Status != 0:
		return []string{strconv.Itoa(r.Status)}, ""
	case e.subject == "status" && !e.hasValue:
		return nil, ""
	case !r.HasResponse:
		return nil, "no response"
	case e.subject == "header":
		return fieldValues(r.Header, e.name), ""
	case r.BodyIsCut:
		return nil, "a body above the limit of 1 MB"
	case fieldValues(r.Header, "Content-Encoding") != nil:
		return nil, "a compressed body; test it without Accept-Encoding"
	}
	return []string{string(r.Body)}, ""
}

func (e *expectation) valuesInRequest(r *dryrun.BackendRequest) (values []string, unavailable string) {
	switch {
	case r == nil && e.subject == "upstream":
		return nil, ""
	case r == nil:
		return nil, "no request to a backend"
	case e.subject == "header":
		return fieldValues(r.Header, e.name), ""
	case e.subject == "param":
		return fieldValues(r.Params, e.name), ""
	case e.subject == "address":
		return r.Addresses, ""
	}
	return []string{map[string]string{"upstream": r.Upstream, "method": r.Method, "uri": r.URI, "body": r.Body}[e.subject]}, ""
}

func fieldValues(fields []dryrun.Field, name string) (values []string) {
	for _, f := range fields {
		if ascii.EqualFold(f.Name, name) {
			values = append(values, f.Value)
		}
	}
	return values
}
