package ingress

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/variable"
)

// syntax checks the value of an annotation or a key, and returns it in the form in which directives take it. Lists are joined with
// spaces.
type syntax func(text string) (string, error)

// maxValueLength limits a value on one line, and a word of a snippet.
const maxValueLength = 4000

// reservedName matches the variables and named captures that belong to the translation, or that hold a private key.
var reservedName = regexp.MustCompile(`(?i)[$<'{](k8s_|acme_certificate)`)

// template is text on one line in which "$" starts a variable.
func template(text string) (string, error) {
	switch {
	case len(text) > maxValueLength:
		return "", fmt.Errorf("it is longer than %d bytes", maxValueLength)
	case strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c == 0x7f }):
		return "", errors.New("it contains a line break or another control character")
	case reservedName.MatchString(text):
		return "", errors.New(`it uses a reserved variable, whose name begins with "k8s_" or "acme_certificate"`)
	}
	return text, nil
}

// literal is text on one line without variables.
func literal(text string) (string, error) {
	text, err := template(text)
	return escapeVariables(text), err
}

// anyText is for values that are checked where they are used.
func anyText(text string) (string, error) { return text, nil }

func boolean(text string) (string, error) {
	on, err := strconv.ParseBool(text)
	if err != nil {
		return "", errors.New(`it must be "true" or "false"`)
	}
	return strconv.FormatBool(on), nil
}

func matching(pattern, description string) syntax {
	re := regexp.MustCompile("^(?:" + pattern + ")$")
	return func(text string) (string, error) {
		if len(text) > maxValueLength || !re.MatchString(text) {
			return "", errors.New("it must be " + description)
		}
		return text, nil
	}
}

var (
	seconds     = matching(`[0-9]{1,8}`, "a whole number of seconds, without a unit")
	size        = matching(`[0-9]{1,12}[kKmMgG]?`, "a size such as 512k or 8m")
	headerName  = matching(`[A-Za-z0-9][A-Za-z0-9_-]{0,200}`, "the name of a header")
	cookieName  = matching(`[A-Za-z0-9_.-]{1,200}`, "the name of a cookie")
	cookiePath  = matching(`/[!-:<-~]*`, "a path without spaces and semicolons")
	method      = matching(`[A-Za-z]{1,30}`, "a method such as GET")
	cipherList  = matching(`[A-Za-z0-9!:+@=_.-]+`, "a list of ciphers in OpenSSL's syntax")
	domain      = matching(`[A-Za-z0-9._-]{1,253}`, "a domain name")
	plainPath   = matching(`/[!-~]*`, "a path")
	tlsVersions = wordsOf(oneOf("TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"))
)

func number(low, high int) syntax {
	return func(text string) (string, error) {
		n, err := strconv.Atoi(text)
		if err != nil || n < low || n > high {
			return "", fmt.Errorf("it must be a number from %d to %d", low, high)
		}
		return strconv.Itoa(n), nil
	}
}

// oneOf ignores case, and returns the keyword as it is written here.
func oneOf(keywords ...string) syntax {
	return func(text string) (string, error) {
		if i := slices.IndexFunc(keywords, func(word string) bool { return ascii.EqualFold(word, text) }); i >= 0 {
			return keywords[i], nil
		}
		return "", errors.New("it must be one of " + strings.Join(keywords, ", "))
	}
}

// listOf is a list of at least one element, separated by commas.
func listOf(element syntax) syntax {
	return func(text string) (string, error) { return checkElements(element, strings.Split(text, ",")) }
}

// wordsOf is a list of at least one element, separated by spaces.
func wordsOf(element syntax) syntax {
	return func(text string) (string, error) { return checkElements(element, ascii.Fields(text)) }
}

func checkElements(element syntax, texts []string) (string, error) {
	var list []string
	for _, text := range texts {
		if ascii.TrimSpace(text) == "" {
			continue
		}
		word, err := element(ascii.TrimSpace(text))
		if err != nil {
			return "", fmt.Errorf("%.80q: %w", ascii.TrimSpace(text), err)
		}
		list = append(list, word)
	}
	if list == nil {
		return "", errors.New("the list is empty")
	}
	return strings.Join(list, " "), nil
}

// network is an IP address or a range in CIDR notation.
func network(text string) (string, error) {
	prefix, err := netip.ParsePrefix(text)
	if addr, addrErr := netip.ParseAddr(text); addrErr == nil && addr.Zone() == "" {
		return addr.Unmap().String(), nil
	}
	if err != nil {
		return "", errors.New("it must be an IP address or a CIDR range")
	}
	return prefix.Masked().String(), nil
}

// hostName is a DNS name whose first label may be "*".
func hostName(text string) (string, error) {
	text = ascii.ToLower(text)
	if !kube.IsName(strings.TrimPrefix(text, "*.")) {
		return "", errors.New("it must be a host name, or a wildcard such as *.example.com")
	}
	return text, nil
}

// regex is a regular expression.
func regex(text string) (string, error) {
	if _, err := template(text); err != nil {
		return "", err
	}
	_, err := variable.CompileRegex(nil, config.Regex{Pattern: text})
	return text, err
}

// redirectTarget is an HTTP or HTTPS URL or a path, with variables.
func redirectTarget(text string) (string, error) {
	isTarget := func(prefix string) bool { return strings.HasPrefix(text, prefix) }
	if !slices.ContainsFunc([]string{"/", "http://", "https://", "$scheme://", "$pass_access_scheme://"}, isTarget) {
		return "", errors.New("it must be a path, or begin with http:// or https://")
	}
	return template(text)
}

// absolutePath is a path with variables.
func absolutePath(text string) (string, error) {
	if !strings.HasPrefix(text, "/") {
		return "", errors.New(`it must begin with "/"`)
	}
	return template(text)
}

// objectName is NAME or NAMESPACE/NAME.
func objectName(text string) (string, error) {
	if _, err := kube.ParseRef(text); err != nil && !kube.IsName(text) {
		return "", errors.New("it must be NAME or NAMESPACE/NAME")
	}
	return text, nil
}
