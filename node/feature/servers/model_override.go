package servers

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/weir-lb/weir/node/admin"
)

// Override holds the runtime changes to one upstream server or one of its resolved addresses. They take precedence over
// the configuration file.
type Override struct {
	Upstream   string   `json:"upstream"`
	Server     string   `json:"server"` // server name, or ServerIDPrefix plus the ID if the name is no longer known
	ID         string   `json:"id"`
	Added      bool     `json:"added,omitempty"`
	Removed    bool     `json:"removed,omitempty"`
	Parameters []string `json:"parameters,omitempty"`  // parameters set at runtime, in the syntax of the "server" directive
	AdminState string   `json:"admin_state,omitempty"` // up, drain or down
	// File is the text of the "server" directive in the configuration file, if there is one. Position is that
	// directive's file name and line number.
	File     string `json:"file,omitempty"`
	Position string `json:"position,omitempty"`
	// Inactive means that the configuration lacks the server or upstream. The override applies again if the
	// configuration adds it back.
	Inactive bool `json:"inactive,omitempty"`
	// Absent means that this is the admin state of an address that none of the upstream's names has now. It applies again if the
	// address returns.
	Absent bool `json:"absent,omitempty"`
	// UntilGone means that the drain ends when the address leaves discovery.
	UntilGone bool `json:"until_gone,omitempty"`
}

// ResetResult is the result of ResetEndpoint.
type ResetResult struct {
	admin.Result
	Reset []Override `json:"reset"` // the overrides that were removed
}

// ResetOverridesHint is printed after a list of overrides.
const ResetOverridesHint = `"weir upstream reset UPSTREAM [SERVER]" removes runtime changes`

// Summary returns what is overridden, such as "weight=3 admin state drain".
func (o *Override) Summary() string {
	var words []string
	if o.Added {
		words = append(words, "added")
	}
	if o.Removed {
		words = append(words, "removed")
	}
	words = append(words, o.Parameters...)
	if o.AdminState != "" {
		words = append(words, "admin state "+o.AdminState)
	}
	if o.UntilGone {
		words = append(words, "until gone")
	}
	return strings.Join(words, " ")
}

// String describes the override in one line.
func (o *Override) String() string {
	text := fmt.Sprintf("upstream %s, server %s: %s", o.Upstream, o.Server, o.Summary())
	switch {
	case o.Inactive:
		text += " (inactive: not in the configuration)"
	case o.File != "":
		text += fmt.Sprintf(" (the configuration has %q in %s)", o.File, o.Position)
	}
	return strings.Map(func(r rune) rune { // replace control characters, which older versions allowed in stored text
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}

// maxAddedServersListed limits the added servers that DescribeOverrides lists: automation may have added thousands.
const maxAddedServersListed = 20

// resetAbsentCommand clears the admin states of absent addresses.
const resetAbsentCommand = `"weir upstream reset --absent"`

// DescribeOverrides returns a line for each active override, and one for all absent addresses.
func DescribeOverrides(list []Override) (lines []string) {
	var added, absent int
	for i := range list {
		o := &list[i]
		if o.Absent {
			absent++
		}
		if o.Inactive || o.Absent {
			continue
		}
		if o.Added && o.File == "" {
			added++
			if added > maxAddedServersListed {
				continue
			}
		}
		lines = append(lines, o.String())
	}
	if added > maxAddedServersListed {
		lines = append(lines, fmt.Sprintf(`%d more added servers; "weir upstream list" shows all`, added-maxAddedServersListed))
	}
	switch {
	case absent == 1:
		lines = append(lines, "1 address that is absent from discovery has an admin state; "+resetAbsentCommand+" clears it")
	case absent > 1:
		lines = append(lines, fmt.Sprintf("%d addresses that are absent from discovery have an admin state; %s clears them", absent, resetAbsentCommand))
	}
	return lines
}
