package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/weir-lb/weir/internal/ascii"
)

// A directiveSpec marks its secret arguments with one of the finders in this file. redact.go uses the marks to keep
// secrets out of everything that weir prints.

// secretFinder returns the part of args[i] that is secret, or "".
type secretFinder func(args []string, i int) string

// secretFinders holds the finders of directives by name.
type secretFinders map[string]secretFinder

// withSecret returns r with its secret arguments marked.
func (r directiveSpec) withSecret(find secretFinder) directiveSpec {
	r.secret = find
	return r
}

// indexSecretFinders returns the finders of all directives. They apply in every context, since an included file is also
// shown on its own, and a misplaced directive is no less secret.
var indexSecretFinders = sync.OnceValue(func() secretFinders {
	finders := secretFinders{}
	for _, spec := range allSpecs() {
		if spec.secret != nil {
			finders[spec.name] = spec.secret
		}
		maps.Copy(finders, spec.secretsInBlock)
	}
	return finders
})

// find returns the secret in args[i] of the named directive, or "".
func (f secretFinders) find(name string, args []string, i int) string {
	if find := f[name]; find != nil {
		if secret := find(args, i); secret != "" {
			return secret
		}
	}
	return secretInAnyDirective(args[i])
}

var (
	// inlineData matches the "data:" form of a key, but not a data URL, which has a comma, or a certificate.
	inlineData  = regexp.MustCompile(`^(?:\w+=)?data:([\w+/=-]{8,})$`)
	urlPassword = regexp.MustCompile(`://[^/:@\s]*:([^/\s]+)@`)
)

// secretInAnyDirective returns an inline key or the password of a URL. They are recognized by their form, which also
// covers a misspelled directive.
func secretInAnyDirective(arg string) string {
	if !strings.Contains(arg, ":") {
		return ""
	}
	for _, form := range []*regexp.Regexp{inlineData, urlPassword} {
		if m := form.FindStringSubmatch(arg); m != nil {
			return literalSecret(m[1])
		}
	}
	return ""
}

// onlyVariables matches a value that holds nothing secret itself, such as "$http_authorization" or "Bearer $token".
var onlyVariables = regexp.MustCompile(`^(?i:(?:basic|bearer|token) )?(?:\$\w+|\$\{\w+\}|[ :])*$`)

// literalSecret returns value unless it comes from variables.
func literalSecret(value string) string {
	if onlyVariables.MatchString(value) {
		return ""
	}
	return value
}

// secretFrom marks the argument at index first. It also marks later ones, which are the rest of a value that lacks quotes.
func secretFrom(first int) secretFinder {
	return func(args []string, i int) string {
		if i < first {
			return ""
		}
		return literalSecret(args[i])
	}
}

// keyFileFrom is like secretFrom, for an argument that names a file with a key.
func keyFileFrom(first int) secretFinder {
	return func(args []string, i int) string {
		if i < first {
			return ""
		}
		return inlineKey(args[i])
	}
}

// keyFileParam marks a parameter NAME=FILE after the first argument. Every parameter but the public ones counts, because
// the name may be misspelled or missing.
func keyFileParam(public ...string) secretFinder {
	return func(args []string, i int) string {
		name, value, _ := strings.Cut(args[i], "=")
		switch {
		case i == 0 || slices.Contains(public, name):
			return ""
		case strings.Trim(value, "=") == "": // no name, but perhaps the padding of base64
			return inlineKey(args[i])
		}
		return inlineKey(value)
	}
}

// minKeyLen is the length from which a word may be a key that was written in place of a file name.
const minKeyLen = 16

// inlineKey returns the key in an argument that takes a file name or "data:KEY". A key is often pasted without "data:", so
// an argument counts as a file name only if it looks like one.
func inlineKey(arg string) string {
	if key, ok := strings.CutPrefix(arg, "data:"); ok {
		return literalSecret(key)
	}
	switch {
	case strings.Contains(arg, "-----BEGIN"), strings.HasPrefix(arg, "eyJ"), strings.HasPrefix(arg, "{"): // PEM, JWT or JWK
		return arg
	case len(arg) < minKeyLen, strings.ContainsAny(arg, ".$"):
		return ""
	case strings.Contains(arg, "/") && !looksLikeBase64(arg):
		return ""
	}
	return arg
}

// looksLikeBase64 tells base64, in which two characters of five are capitals, from a path.
func looksLikeBase64(s string) bool {
	capitals := 0
	for i := range len(s) {
		if ascii.LowerByte(s[i]) != s[i] {
			capitals++
		}
	}
	return strings.HasSuffix(s, "=") || capitals > len(s)/6
}

// credentialName matches the names of the headers, parameters and environment variables that carry credentials.
var credentialName = regexp.MustCompile(`(?i)authorization|passw|secret|token|credential|apikey|salt|(?:^|[_-])(?:auth|key|pass|pwd|pw|dsn|cookie)$`)

// credentialValue marks the value in the arguments NAME VALUE, if NAME is that of a credential.
func credentialValue(args []string, i int) string {
	if i == 0 || args[i] == "if_not_empty" || !credentialName.MatchString(args[0]) {
		return ""
	}
	return literalSecret(args[i])
}

// credentialAfter is like credentialValue, for arguments that join the name and the value with a separator.
func credentialAfter(separator string) secretFinder {
	return func(args []string, i int) string {
		name, value, _ := strings.Cut(args[i], separator)
		return credentialValue([]string{name, ascii.TrimSpace(value)}, 1)
	}
}
