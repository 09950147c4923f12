package control

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Bounds of texts, in bytes: every node remembers them.
const (
	maxWhy  = 500 // the reason for an order
	maxText = 300 // an address with the longest name of a host, or a parameter
)

// checkText refuses a text that is too long, or not fit to be shown: it is agreed
// on as it is, and then stands in logs, and on terminals, of all nodes. What was
// not UTF-8 has come as U+FFFD.
func checkText(name, text string, most int) error {
	switch {
	case len(text) > most:
		return &Failure{Code: BadRequest, Text: fmt.Sprintf("%q has more than %d bytes", name, most)}
	case strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }):
		return &Failure{Code: BadRequest, Text: fmt.Sprintf("%q has a character that cannot be shown: %q", name, text)}
	}
	return nil
}

// CheckServerText is checkText for the address or a parameter of a server.
func CheckServerText(name, text string) error { return checkText(name, text, maxText) }

// checkParameters does it for the values of parameters.
func checkParameters(p *Parameters) error {
	for _, word := range p.Words() {
		name, value, _ := strings.Cut(word, "=")
		if err := checkText(name, value, maxText); err != nil {
			return err
		}
	}
	return nil
}
