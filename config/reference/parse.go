package reference

import (
	"cmp"
	"embed"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

//go:embed directives intro variables.txt
var embeddedDocs embed.FS

// docEntry is the reference documentation of a variable or directive. A directive that means different things in
// different contexts has several entries.
type docEntry struct {
	name             string
	syntaxForms      []string          // syntax forms or variable names, from the source text's "==" lines
	attributes       map[string]string // attributes such as "for" and "like"; see the package comment
	text             string
	params           []string
	example          string
	directiveSupport []config.DirectiveSupport // the entries of config.Directives that this entry documents
}

// section documents one feature's directives or a group of variables. The embedded docEntry holds its title and
// introduction.
type section struct {
	docEntry
	page    string // file name under docs/reference/directives
	entries []*docEntry
}

// readEmbeddedFile returns an embedded file.
func readEmbeddedFile(name string) string {
	text, err := embeddedDocs.ReadFile(name)
	if err != nil {
		panic(err) // the names are fixed at compile time
	}
	return string(text)
}

// parse splits a reference documentation source file into sections. The package comment describes the format.
func parse(text string) (sections []*section) {
	var s *section
	var e *docEntry
	text = strings.ReplaceAll(text, "\n\n    ", "\n    \n    ") // indent blank lines within examples, so that they stay part of the example
	for line := range strings.SplitSeq(joinContinuations(text), "\n") {
		key, value, _ := strings.Cut(line, " ")
		switch key {
		case "#":
			s = &section{docEntry: docEntry{name: value, attributes: map[string]string{}}}
			sections = append(sections, s)
			e = &s.docEntry
		case "==":
			if name, _, _ := strings.Cut(value, " "); name != e.name || e.text != "" {
				e = &docEntry{name: name, attributes: map[string]string{}}
				s.entries = append(s.entries, e)
			}
			e.syntaxForms = append(e.syntaxForms, value)
		case "default:", "unset:", "for:", "own:", "nginx:", "like:":
			e.attributes[strings.TrimSuffix(key, ":")] = value
		case "-":
			e.params = append(e.params, value)
		case "":
			if code, ok := strings.CutPrefix(line, "    "); ok {
				e.example += code + "\n"
			}
		default:
			e.text = ascii.TrimSpace(e.text + " " + line)
		}
	}
	return sections
}

// joinContinuations appends each line that is indented by exactly two spaces to the line before it.
func joinContinuations(text string) string {
	return strings.NewReplacer("\n    ", "\n    ", "\n  ", " ").Replace(text)
}

// directiveSections returns one section per feature. Each supported directive from config.Directives is attached to the docEntry
// that documents it.
func directiveSections() (sections []*section) {
	list, _ := embeddedDocs.ReadDir("directives") // embedded, so it cannot fail
	byName := map[string][]*docEntry{}
	for _, file := range list {
		s := parse(readEmbeddedFile("directives/" + file.Name()))[0]
		_, name, _ := strings.Cut(strings.TrimSuffix(file.Name(), ".txt"), "-")
		s.page = name + ".md"
		sections = append(sections, s)
		for _, e := range s.entries {
			byName[e.name] = append(byName[e.name], e)
		}
	}
	rows := config.Directives()
	for _, s := range sections {
		s.copySimilarDirectiveDocs(rows, byName)
	}
	for _, row := range rows {
		entries := byName[row.Name]
		i := slices.IndexFunc(entries, func(e *docEntry) bool { return slices.ContainsFunc(row.In, e.appliesToContext) })
		if i < 0 {
			i = slices.IndexFunc(entries, func(e *docEntry) bool { return e.attributes["for"] == "" })
		}
		if i >= 0 && row.State == config.Supported {
			entries[i].directiveSupport = append(entries[i].directiveSupport, row)
		}
	}
	return sections
}

// copySimilarDirectiveDocs documents the section's directives by copying and renaming the entries of similar directives, such as
// fastcgi_* from proxy_*. The section's "like" attribute names the two prefixes.
func (s *section) copySimilarDirectiveDocs(rows []config.DirectiveSupport, byName map[string][]*docEntry) {
	prefixes := ascii.Fields(s.attributes["like"])
	if len(prefixes) == 0 {
		return
	}
	var pairs []string // pairs of names: a documented directive, then the one that reuses its documentation
	for _, row := range rows {
		if suffix, ok := strings.CutPrefix(row.Name, prefixes[0]); ok && row.State == config.Supported {
			pairs = append(pairs, prefixes[1]+suffix, row.Name)
		}
	}
	rename := func(text string) string { return renameWords(text, pairs) }
	for pair := range slices.Chunk(pairs, 2) {
		model := byName[pair[0]]
		name := pair[1]
		if byName[name] != nil || model == nil {
			continue
		}
		from := model[0]
		e := &docEntry{
			name:        name,
			attributes:  map[string]string{},
			text:        rename(from.text),
			syntaxForms: mapSlice(from.syntaxForms, rename),
			params:      mapSlice(from.params, rename),
		}
		for _, key := range []string{"default", "unset", "own", "nginx"} {
			e.attributes[key] = rename(from.attributes[key])
		}
		if e.attributes["own"] != "" {
			e.example = rename(from.example)
		}
		s.entries = append(s.entries, e)
		byName[name] = []*docEntry{e}
	}
	slices.SortFunc(s.entries, func(a, b *docEntry) int { return strings.Compare(a.name, b.name) })
}

// renameWords replaces whole words in text. pairs alternates between old and new words.
func renameWords(text string, pairs []string) string {
	return wordPattern().ReplaceAllStringFunc(text, func(word string) string {
		if i := slices.Index(pairs, word); i >= 0 && i%2 == 0 {
			return pairs[i+1]
		}
		return word
	})
}

var wordPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\w+`) })

func mapSlice(list []string, f func(string) string) (mapped []string) {
	for _, s := range list {
		mapped = append(mapped, f(s))
	}
	return mapped
}

// variableSections parses variables.txt, the reference documentation of variables.
func variableSections() []*section { return parse(readEmbeddedFile("variables.txt")) }

// appliesToContext reports whether the entry's "for" attribute lists a configuration context, such as "http".
func (e *docEntry) appliesToContext(context string) bool {
	return slices.Contains(strings.Split(e.attributes["for"], ", "), context)
}

// names returns the names of a variable entry, with their dollar signs.
func (e *docEntry) names() []string { return ascii.Fields(e.syntaxForms[0]) }

// syntax returns a directive's forms as they are written in a configuration.
func (e *docEntry) syntax() (lines []string) {
	for _, form := range e.syntaxForms {
		lines = append(lines, withSemicolon(form))
	}
	return lines
}

// withSemicolon appends a semicolon to a directive that has no block.
func withSemicolon(directive string) string {
	if strings.HasSuffix(directive, "}") {
		return directive
	}
	return directive + ";"
}

// defaultText returns the directive's default value as Markdown.
func (e *docEntry) defaultText() string {
	if value := e.attributes["default"]; value != "" {
		return "`" + value + "`"
	}
	return cmp.Or(e.attributes["unset"], "none")
}

// contexts lists the blocks in which a directive is allowed.
func (e *docEntry) contexts() string {
	if len(e.directiveSupport) == 0 { // only the include directive has no spec: the parser handles it
		return e.attributes["for"]
	}
	var all []string
	for _, row := range e.directiveSupport {
		all = append(all, row.In...)
	}
	return strings.Join(all, ", ")
}

// nginxDifferences returns how a directive differs from nginx, or "".
func (e *docEntry) nginxDifferences() string {
	if e.attributes["own"] != "" {
		return "This directive exists only in weir."
	}
	var all []string
	for _, row := range e.directiveSupport {
		for _, text := range []string{row.NginxDiff, row.Reason} {
			if text != "" && !slices.Contains(all, toSentence(text)) { // skip duplicates: the http and stream variants usually have the same text
				all = append(all, toSentence(text))
			}
		}
	}
	return ascii.TrimSpace(strings.Join(append(all, e.attributes["nginx"]), " "))
}

// toSentence turns a message from package config into a sentence.
func toSentence(text string) string {
	first, _, _ := strings.Cut(text, " ")
	if strings.Contains(first, "_") || strings.HasPrefix(first, "weir") || strings.HasPrefix(first, "nginx") {
		return text + "."
	}
	return ascii.ToUpper(text[:1]) + text[1:] + "."
}
