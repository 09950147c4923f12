package cli

import (
	"slices"
	"strings"
	"testing"
)

// TestHelpIsComplete checks that every section of help.txt belongs to a command, and that every option has a description.
func TestHelpIsComplete(t *testing.T) {
	t.Parallel()
	known := map[string]bool{"weir": true}
	check := func(group string, v subcommand) {
		name := fullCommandName(group, v.name)
		known[name] = true
		for _, option := range v.subcommandOptions {
			if !slices.ContainsFunc(v.optionsHelp(), func(o [2]string) bool { return strings.Fields(o[0])[0] == option && o[1] != "" }) {
				t.Errorf("weir %s: option %s has no description", name, option)
			}
		}
	}
	for _, c := range commands() {
		check("", c.subcommand)
		for _, v := range c.subcommands {
			check(c.name, v)
		}
	}
	for line := range strings.SplitSeq(helpText, "\n") {
		if name, ok := strings.CutPrefix(line, "== "); ok && !known[name] && !strings.HasPrefix(name, "reference:") {
			t.Errorf("help.txt has a section for the unknown command %q", name)
		}
	}
}
