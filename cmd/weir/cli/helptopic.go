package cli

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/weir-lb/weir/cmd/weir/manual"
	"github.com/weir-lb/weir/config/reference"
	"github.com/weir-lb/weir/docs"
)

// The number of topics that a search lists, and that follow the help of a command, directive or variable.
const (
	maxSearchResults = 8
	maxRelatedTopics = 3
)

// minPrefixLength is the length from which a single word also finds longer words.
const minPrefixLength = 4

// runTopicHelp implements `weir help WORD...`. It prints what the words name, and the topics of the manual that match them.
func (p *Program) runTopicHelp(words []string) int {
	m, err := manual.Load(docs.Pages)
	if err != nil {
		fmt.Fprintf(p.Stderr, "weir: %s\n", err)
		return 1
	}
	query := strings.Join(words, " ")
	if query == "topics" {
		printPageList(p.Stdout, m)
		return 0
	}
	name, anchor, _ := strings.Cut(strings.Replace(query, "#", " ", 1), " ")
	name = strings.TrimPrefix(name, "docs/")
	if page := m.Page(name); page != nil {
		return p.printPage(page, anchor)
	}

	topics := findTopics(m, words)
	if len(topics) > 0 && !hasNamedHelp(words) {
		printTopics(p.Stdout, fmt.Sprintf("Topics for %q:", query), topics, maxSearchResults)
		return 0
	}
	if isLongOption(query) { // such as --for, which is too common a word to search for
		return p.runHelp(nil)
	}
	code := p.printNamedHelp(words)
	topics = slices.DeleteFunc(topics, func(s *manual.Section) bool { return topicCommand(s) == "weir help "+query })
	if len(topics) > 0 {
		printTopics(p.Stdout, "\nRelated topics:", topics, maxRelatedTopics)
	}
	return code
}

// findTopics searches the manual. It does not guess what a wrong name means, because printNamedHelp suggests the right one.
func findTopics(m *manual.Manual, words []string) []*manual.Section {
	query := strings.Join(words, " ")
	if strings.HasPrefix(query, "$") || strings.Contains(query, " -") { // variables and the options of a command are not search terms
		return nil
	}
	mayBeWrongName := len(words) == 1 && (strings.Contains(query, "_") || len(query) < minPrefixLength)
	mayBeWrongSubcommand := hasNamedHelp(words) && slices.Contains(commandNames(), words[0])
	if mayBeWrongName || mayBeWrongSubcommand {
		return m.SearchStrictly(query)
	}
	return m.Search(query)
}

// hasNamedHelp reports whether words start with the name of a command, directive or variable. One more word is taken for an argument
// or a wrong subcommand, and several for a phrase such as "upstream timed out" or "host not found".
func hasNamedHelp(words []string) bool {
	isName := slices.Contains(commandNames(), words[0]) || reference.Help(words[0]) != ""
	return isName && len(words) <= 2
}

// namesSubcommand reports whether words start with a command and one of its subcommands.
func namesSubcommand(words []string) bool {
	return len(words) > 1 && slices.ContainsFunc(commands(), func(c command) bool {
		return c.name == words[0] && slices.ContainsFunc(c.subcommands, func(v subcommand) bool { return v.name == words[1] })
	})
}

// isLongOption reports whether word is an option of some command, such as --until-idle.
func isLongOption(word string) bool {
	return strings.HasPrefix(word, "--") && new(commandOptions).targets()[word] != nil
}

// printPage prints one section of a page, or all of it if anchor is empty.
func (p *Program) printPage(page *manual.Page, anchor string) int {
	section := page.Section(anchor)
	if section == nil {
		hint := cmp.Or(didYouMean(anchor, page.Anchors()), `; "weir help `+page.Name+`" prints the whole page`)
		fmt.Fprintf(p.Stderr, "weir: %s has no section %q%s\n", page.Name, anchor, hint)
		return 1
	}
	fmt.Fprint(p.Stdout, section.Render())
	return 0
}

func printPageList(w io.Writer, m *manual.Manual) {
	pages := map[string][][2]string{}
	for _, page := range m.Pages {
		dir := path.Dir(page.Name)
		pages[dir] = append(pages[dir], [2]string{page.Name, page.Title()})
	}
	fmt.Fprintln(w, `Run "weir help PAGE" to read a page. Start with guides/getting-started.`)
	writeDefinitionList(w, "Guides", pages["guides"])
	writeDefinitionList(w, "Reference", pages["reference"])
	writeDefinitionList(w, "Internals", pages["internals"])
}

func printTopics(w io.Writer, title string, topics []*manual.Section, limit int) {
	fmt.Fprintln(w, title)
	for _, s := range topics[:min(len(topics), limit)] {
		fmt.Fprintf(w, "  %s\n      %s\n", s.Title(), topicCommand(s))
	}
}

// topicCommand returns the command line that prints a section. Commands and directives have a shorter one than other sections.
func topicCommand(s *manual.Section) string {
	isDirective := path.Dir(s.Page.Name) == "reference/directives" && slices.Contains(directiveNames(), s.Heading)
	switch {
	case s.Page.Name == "reference/commands" && strings.HasPrefix(s.Heading, "weir "):
		return "weir help " + strings.TrimPrefix(s.Heading, "weir ")
	case isDirective && slices.Contains(commandNames(), s.Heading):
		return "weir help directive " + s.Heading
	case isDirective:
		return "weir help " + s.Heading
	}
	return s.Command()
}

// topicCandidates returns the pages that can follow `weir help`, or the sections that can follow a page.
func topicCandidates(before []string) (list []completionItem) {
	m, err := manual.Load(docs.Pages)
	if err != nil {
		return nil
	}
	for _, page := range m.Pages {
		if len(before) == 0 {
			list = append(list, completionItem{page.Name, page.Title()})
		} else if slices.Equal(before, []string{page.Name}) {
			return completionsFromWords(page.Anchors())
		}
	}
	return list
}
