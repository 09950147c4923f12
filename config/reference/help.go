package reference

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// lineWidth is the width at which Help wraps text.
const lineWidth = 80

// Help returns the text that `weir help` prints for a directive or variable, covering all of that name, or "" if the
// name is unknown. A variable's dollar sign is optional unless a directive has the same name.
func Help(name string) string {
	list := directiveHelp(name)
	if len(list) == 0 {
		list = variableHelp("$" + ascii.ToLower(strings.Trim(name, "${}")))
	}
	return strings.Join(list, "\n")
}

func directiveHelp(name string) (list []string) {
	for _, s := range directiveSections() {
		for _, e := range s.entries {
			if e.name == name {
				list = append(list, e.help())
			}
		}
	}
	for _, row := range config.Directives() {
		if row.Name == name && row.State != config.Supported {
			list = append(list, name+"\n"+wrap("  Contexts: ", 12, strings.Join(row.In, ", "))+"\n"+
				wrap("  ", 2, toSentence(fmt.Sprintf("%s: %s", row.State, row.Reason))))
		}
	}
	return list
}

// help renders a directive for a terminal.
func (e *docEntry) help() string {
	text := strings.Join(e.syntax(), "\n") + "\n" + wrap("  Default:  ", 12, e.defaultText()) +
		wrap("  Contexts: ", 12, e.contexts()) + "\n" + wrap("  ", 2, e.text)
	if len(e.params) > 0 {
		text += "\n"
	}
	for _, param := range e.params {
		term, about, _ := strings.Cut(param, "`: ")
		text += wrap("  ", 2, term) + wrap("      ", 6, about)
	}
	if diff := e.nginxDifferences(); diff != "" {
		text += "\n" + wrap("  Compared with nginx: ", 2, diff)
	}
	if e.example != "" {
		text += "\n  Example:\n"
	}
	for line := range strings.Lines(e.example) {
		text += strings.TrimRight("    "+line, " \n") + "\n"
	}
	return text
}

// variableHelp returns the help texts of the variable with this exact name or, if there is none, of a matching family
// such as $http_NAME.
func variableHelp(name string) []string {
	var exact, prefixed []string
	for _, s := range variableSections() {
		for _, e := range s.entries {
			text := strings.Join(e.names(), ", ") + "\n  Contexts: " + s.attributes["for"] + "\n\n" + wrap("  ", 2, e.text)
			if slices.Contains(e.names(), name) {
				exact = append(exact, text)
			} else if prefix, ok := strings.CutSuffix(e.name, "NAME"); ok && strings.HasPrefix(name, prefix) {
				prefixed = append(prefixed, text)
			}
		}
	}
	if len(exact) > 0 {
		return exact
	}
	return prefixed
}

// wrap removes the backquotes from text and breaks it into lines. The first line starts with prefix, and the others
// are indented.
func wrap(prefix string, indent int, text string) string {
	done := ""
	line := prefix
	space := ""
	for _, word := range ascii.Fields(strings.ReplaceAll(text, "`", "")) {
		if space != "" && len(line)+len(word) >= lineWidth {
			done = done + line + "\n"
			line = strings.Repeat(" ", indent)
			space = ""
		}
		line = line + space + word
		space = " "
	}
	return done + line + "\n"
}
