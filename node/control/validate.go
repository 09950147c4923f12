package control

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Length limits in bytes. Every node stores these strings.
const (
	maxReasonLen = 500 // the reason for a change
	maxTextLen   = 300 // a parameter, or an address with the longest host name
)

// checkText rejects a string that is too long or not printable. It is replicated unchanged and appears in the logs and
// terminals of all nodes. Invalid UTF-8 arrives as U+FFFD.
func checkText(name, text string, maxLen int) error {
	switch {
	case len(text) > maxLen:
		return &Failure{Code: BadRequest, Text: fmt.Sprintf("%q has more than %d bytes", name, maxLen)}
	case strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }):
		return &Failure{Code: BadRequest, Text: fmt.Sprintf("%q has a character that cannot be shown: %q", name, text)}
	}
	return nil
}

// CheckServerText validates the address or a parameter value of a server with checkText.
func CheckServerText(name, text string) error { return checkText(name, text, maxTextLen) }

// checkParameters validates each parameter value with checkText.
func checkParameters(p *Parameters) error {
	for _, word := range p.Args() {
		name, value, _ := strings.Cut(word, "=")
		if err := checkText(name, value, maxTextLen); err != nil {
			return err
		}
	}
	return nil
}
