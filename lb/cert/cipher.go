package cert

import (
	"fmt"
	"slices"
	"strings"
)

// CipherList is a parsed OpenSSL cipher list.
type CipherList struct {
	// IDs are the crypto/tls IDs of the suites for TLS 1.2 and earlier, in list order (which crypto/tls ignores).
	IDs []uint16
	// Ignored lists the names that match no known suite or alias. OpenSSL ignores them too; they are kept to notify the
	// operator.
	Ignored []string
}

// defaultCiphers is the expansion of a leading DEFAULT.
const defaultCiphers = "ALL:!COMPLEMENTOFDEFAULT:!eNULL"

// ParseCiphers parses a value of ssl_ciphers or proxy_ssl_ciphers: suite names and aliases separated by colons, commas
// or spaces. "+" between aliases intersects them. The prefix "!" removes permanently, "-" removes and "+" moves to the
// end. @STRENGTH sorts by key length. @SECLEVEL is accepted but ignored, since crypto/tls has its own limits. A list
// that selects nothing is an error.
func ParseCiphers(list string) (CipherList, error) {
	p := cipherParser{available: cipherSuites(), list: list}
	words := strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(":, ;", r) })
	if len(words) > 0 && words[0] == "DEFAULT" {
		words = append(strings.Split(defaultCiphers, ":"), words[1:]...)
	}
	for _, w := range words {
		if err := p.apply(w); err != nil {
			return CipherList{}, err
		}
	}
	if len(p.selected) == 0 {
		return CipherList{}, p.listError(noCipherMatch)
	}
	result := CipherList{Ignored: p.ignored}
	for _, s := range p.selected {
		result.IDs = append(result.IDs, s.id)
	}
	return result, nil
}

type cipherParser struct {
	list      string
	available []cipherSuite // suites not removed by "!"
	selected  []cipherSuite
	ignored   []string
}

func (p *cipherParser) listError(reason string) error {
	return opensslError(fmt.Sprintf("SSL_CTX_set_cipher_list(%q)", p.list), reason)
}

// apply applies one element of the list.
func (p *cipherParser) apply(text string) error {
	if strings.HasPrefix(text, "@") {
		return p.applyCommand(text)
	}
	operator := text[0]
	name := strings.TrimLeft(text[:1], "!-+") + text[1:]
	selects, ok := p.selector(name)
	if !ok {
		p.ignored = append(p.ignored, name)
		return nil
	}
	switch operator {
	case '!':
		p.available = slices.DeleteFunc(p.available, selects)
		p.selected = slices.DeleteFunc(p.selected, selects)
	case '-':
		p.remove(selects)
	case '+':
		p.moveToEnd(selects)
	default:
		p.add(selects)
	}
	return nil
}

func (p *cipherParser) applyCommand(text string) error {
	level, isLevel := strings.CutPrefix(text, "@SECLEVEL=")
	switch {
	case text == "@STRENGTH":
		slices.SortStableFunc(p.selected, func(a, b cipherSuite) int { return b.bits - a.bits })
	case isLevel && len(level) == 1 && level[0] >= '0' && level[0] <= '5':
	default:
		return p.listError("SSL routines::invalid command")
	}
	return nil
}

// selector returns a predicate for a suite name or an intersection of aliases.
func (p *cipherParser) selector(name string) (func(cipherSuite) bool, bool) {
	for _, s := range cipherSuites() {
		if s.name == name {
			return func(t cipherSuite) bool { return t.id == s.id }, true
		}
	}
	var words []cipherAlias
	for part := range strings.SplitSeq(name, "+") {
		w, ok := lookupAlias(part)
		if !ok {
			return nil, false
		}
		words = append(words, w)
	}
	return func(s cipherSuite) bool {
		for _, w := range words {
			if !w.matches(&s) {
				return false
			}
		}
		return true
	}, true
}

// add appends the matching suites that are not selected yet. As in OpenSSL, those removed by "-" come first.
func (p *cipherParser) add(selects func(cipherSuite) bool) {
	for _, s := range p.available {
		if selects(s) && !slices.ContainsFunc(p.selected, func(c cipherSuite) bool { return c.id == s.id }) {
			p.selected = append(p.selected, s)
		}
	}
}

func (p *cipherParser) remove(selects func(cipherSuite) bool) {
	var removed, remaining []cipherSuite
	for _, s := range p.selected {
		if selects(s) {
			removed = append(removed, s)
		} else {
			remaining = append(remaining, s)
		}
	}
	p.selected = remaining
	rest := slices.DeleteFunc(slices.Clone(p.available), func(s cipherSuite) bool { return slices.Contains(removed, s) })
	p.available = append(removed, rest...)
}

func (p *cipherParser) moveToEnd(selects func(cipherSuite) bool) {
	var moved, remaining []cipherSuite
	for _, s := range p.selected {
		if selects(s) {
			moved = append(moved, s)
		} else {
			remaining = append(remaining, s)
		}
	}
	p.selected = append(remaining, moved...)
}
