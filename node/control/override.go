package control

import (
	"fmt"
	"strings"
	"unicode"
)

// Override is what runtime changes have set for one server or address. It takes precedence over the configuration file.
type Override struct {
	Upstream   string   `json:"upstream"`
	Server     string   `json:"server"` // or IDPrefix and the ID, if the name is no longer known
	ID         string   `json:"id"`
	Added      bool     `json:"added,omitempty"`
	Removed    bool     `json:"removed,omitempty"`
	Parameters []string `json:"parameters,omitempty"` // as in a server line
	Order      string   `json:"order,omitempty"`      // admin state: up, drain, down
	// File is the server line in the configuration, if there is one, and Position its file name and line number.
	File     string `json:"file,omitempty"`
	Position string `json:"position,omitempty"`
	// Inactive means that the configuration lacks the server or upstream. The override applies again if it returns.
	Inactive bool `json:"inactive,omitempty"`
}

// ResetOutcome is the result of Admin.Reset.
type ResetOutcome struct {
	Outcome
	Reset []Override `json:"reset"` // the overrides that were removed
}

// ResetHint is printed after a list of overrides.
const ResetHint = `"weir upstream reset UPSTREAM [SERVER]" removes runtime changes`

// Changes returns what is overridden, such as "weight=3 order=drain".
func (o *Override) Changes() string {
	var words []string
	if o.Added {
		words = append(words, "added")
	}
	if o.Removed {
		words = append(words, "removed")
	}
	words = append(words, o.Parameters...)
	if o.Order != "" {
		words = append(words, "order="+o.Order)
	}
	return strings.Join(words, " ")
}

// String describes the override in one line.
func (o *Override) String() string {
	text := fmt.Sprintf("upstream %s, server %s: %s", o.Upstream, o.Server, o.Changes())
	switch {
	case o.Inactive:
		text += " (inactive: not in the configuration)"
	case o.File != "":
		text += fmt.Sprintf(" (the file has %q in %s)", o.File, o.Position)
	}
	return strings.Map(func(r rune) rune { // older versions stored control characters
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}

// maxAddedListed limits the added servers that DescribeOverrides lists: automation may have added thousands.
const maxAddedListed = 20

// DescribeOverrides returns a line for each active override.
func DescribeOverrides(list []Override) (lines []string) {
	added := 0
	for i := range list {
		o := &list[i]
		if o.Inactive {
			continue
		}
		if o.Added && o.File == "" {
			if added++; added > maxAddedListed {
				continue
			}
		}
		lines = append(lines, o.String())
	}
	if added > maxAddedListed {
		lines = append(lines, fmt.Sprintf(`%d more added servers; "weir upstream list" shows all`, added-maxAddedListed))
	}
	return lines
}
