package tlsconfig

import (
	"fmt"
	"slices"
	"strings"
)

// CipherList is a parsed OpenSSL cipher list.
type CipherList struct {
	// SuiteIDs are the crypto/tls IDs of the suites for TLS 1.2 and earlier, in list order (which crypto/tls ignores).
	SuiteIDs []uint16
	// UnknownNames lists the names that match no known suite or alias. OpenSSL ignores them too; they are kept to notify the
	// operator.
	UnknownNames []string
}

// defaultCiphers is the expansion of a leading DEFAULT.
const defaultCiphers = "ALL:!COMPLEMENTOFDEFAULT:!eNULL"

// ParseCiphers parses a value of ssl_ciphers or proxy_ssl_ciphers: suite names and aliases separated by colons, commas
// or spaces. "+" between aliases intersects them. The prefix "!" removes permanently, "-" removes and "+" moves to the
// end. @STRENGTH sorts by key length. @SECLEVEL is accepted but ignored, since crypto/tls has its own limits. A list
// that selects nothing is an error.
func ParseCiphers(list string) (CipherList, error) {
	p := cipherParser{availableSuites: cipherSuites(), cipherListText: list}
	words := strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(":, ;", r) })
	if len(words) > 0 && words[0] == "DEFAULT" {
		words = append(strings.Split(defaultCiphers, ":"), words[1:]...)
	}
	for _, w := range words {
		if err := p.applyListElement(w); err != nil {
			return CipherList{}, err
		}
	}
	if len(p.selectedSuites) == 0 {
		return CipherList{}, p.listError(reasonNoCipherMatch)
	}
	result := CipherList{UnknownNames: p.unknownNames}
	for _, s := range p.selectedSuites {
		result.SuiteIDs = append(result.SuiteIDs, s.id)
	}
	return result, nil
}

type cipherParser struct {
	cipherListText  string
	availableSuites []cipherSuite // the suites that no "!" in the cipher list has removed permanently
	selectedSuites  []cipherSuite
	unknownNames    []string
}

func (p *cipherParser) listError(reason string) error {
	return opensslError(fmt.Sprintf("SSL_CTX_set_cipher_list(%q)", p.cipherListText), reason)
}

// applyListElement applies one element of an OpenSSL cipher list, such as "HIGH" or "!aNULL".
func (p *cipherParser) applyListElement(text string) error {
	if strings.HasPrefix(text, "@") {
		return p.applyStrengthOrSecLevel(text)
	}
	operator := text[0]
	name := strings.TrimLeft(text[:1], "!-+") + text[1:]
	selects, ok := p.suiteMatcher(name)
	if !ok {
		p.unknownNames = append(p.unknownNames, name)
		return nil
	}
	switch operator {
	case '!':
		p.availableSuites = slices.DeleteFunc(p.availableSuites, selects)
		p.selectedSuites = slices.DeleteFunc(p.selectedSuites, selects)
	case '-':
		removed := p.deselectMatching(selects)
		rest := slices.DeleteFunc(slices.Clone(p.availableSuites), func(s cipherSuite) bool { return slices.Contains(removed, s) })
		p.availableSuites = append(removed, rest...)
	case '+':
		moved := p.deselectMatching(selects)
		p.selectedSuites = append(p.selectedSuites, moved...)
	default:
		p.selectMatching(selects)
	}
	return nil
}

func (p *cipherParser) applyStrengthOrSecLevel(text string) error {
	level, isLevel := strings.CutPrefix(text, "@SECLEVEL=")
	switch {
	case text == "@STRENGTH":
		slices.SortStableFunc(p.selectedSuites, func(a, b cipherSuite) int { return b.keyBits - a.keyBits })
	case isLevel && len(level) == 1 && level[0] >= '0' && level[0] <= '5':
	default:
		return p.listError("SSL routines::invalid command")
	}
	return nil
}

// suiteMatcher returns a predicate for a suite name or an intersection of aliases.
func (p *cipherParser) suiteMatcher(name string) (func(cipherSuite) bool, bool) {
	for _, s := range cipherSuites() {
		if s.name == name {
			return func(t cipherSuite) bool { return t.id == s.id }, true
		}
	}
	var words []cipherAlias
	for part := range strings.SplitSeq(name, "+") {
		w, ok := cipherAliases[part]
		w.matchesNothing = aliasSelectsNothing(part)
		if !ok && !w.matchesNothing {
			return nil, false
		}
		words = append(words, w)
	}
	return func(s cipherSuite) bool {
		return !slices.ContainsFunc(words, func(w cipherAlias) bool { return !w.matches(&s) })
	}, true
}

// selectMatching appends the matching suites that are not selected yet. As in OpenSSL, those removed by "-" come first.
func (p *cipherParser) selectMatching(selects func(cipherSuite) bool) {
	for _, s := range p.availableSuites {
		if selects(s) && !slices.ContainsFunc(p.selectedSuites, func(c cipherSuite) bool { return c.id == s.id }) {
			p.selectedSuites = append(p.selectedSuites, s)
		}
	}
}

// deselectMatching deletes the matching suites from the selection and returns them.
func (p *cipherParser) deselectMatching(selects func(cipherSuite) bool) []cipherSuite {
	removed := slices.DeleteFunc(slices.Clone(p.selectedSuites), func(s cipherSuite) bool { return !selects(s) })
	p.selectedSuites = slices.DeleteFunc(p.selectedSuites, selects)
	return removed
}
