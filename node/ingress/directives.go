package ingress

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
)

// directives is the content of a block. Its directives are immutable, and may be shared between blocks.
type directives []*config.Directive

func (list *directives) add(at config.Pos, name string, args ...string) {
	*list = append(*list, &config.Directive{Name: name, Args: args, Pos: at})
}

func (list *directives) addBlock(at config.Pos, content directives, name string, args ...string) {
	*list = append(*list, &config.Directive{Name: name, Args: args, Pos: at, Open: true, Block: content})
}

// addIf adds an if block. The last word of the condition may end in a parenthesis of its own.
func (list *directives) addIf(at config.Pos, content directives, condition ...string) {
	list.addBlock(at, content, "if", append(append([]string{"("}, condition...), ")")...)
}

// addMap adds a map whose entries are pairs of a key and a value.
func (list *directives) addMap(at config.Pos, source, variable string, entries ...string) {
	var content directives
	for i := 0; i < len(entries); i += 2 {
		content.add(at, entries[i], entries[i+1])
	}
	list.addBlock(at, content, "map", source, variable)
}

func (list *directives) append(others ...*config.Directive) { *list = append(*list, others...) }

// one returns a block with a single directive.
func one(at config.Pos, name string, args ...string) (list directives) {
	list.add(at, name, args...)
	return list
}

// walk calls visit for each directive, including those in blocks.
func (list directives) walk(visit func(*config.Directive)) {
	for _, d := range list {
		visit(d)
		directives(d.Block).walk(visit)
	}
}

// has reports whether the list has one of the named directives, outside its blocks.
func (list directives) has(names ...string) bool {
	return slices.ContainsFunc(list, func(d *config.Directive) bool { return slices.Contains(names, d.Name) })
}

// filter returns the directives that keep accepts. It does not look into blocks.
func (list directives) filter(keep func(*config.Directive) bool) (kept directives) {
	for _, d := range list {
		if keep(d) {
			kept.append(d)
		}
	}
	return kept
}

// dollarVariable has the value "$", for which nginx's syntax has no escape.
const dollarVariable = "k8s_dollar"

// escapeVariables returns an argument whose value is text.
func escapeVariables(text string) string {
	return strings.ReplaceAll(text, "$", "${"+dollarVariable+"}")
}

// shortHash returns a word that identifies a list of texts, and that nobody can make equal to that of another list.
func shortHash(texts ...string) string {
	h := sha256.New()
	for _, text := range texts {
		h.Write([]byte(strconv.Itoa(len(text)) + ":" + text))
	}
	return hex.EncodeToString(h.Sum(nil)[:10])
}

// definition is a part of the http block that several Ingresses may need. Definitions with the same name are equal.
type definition struct {
	name    string
	content directives
	build   func() directives // replaces content that is too large for each Ingress to keep a copy
}

// definitions collects each definition once.
type definitions struct {
	content directives
	names   map[string]bool
}

func (set *definitions) add(list ...definition) {
	for _, d := range list {
		if set.names == nil {
			set.names = map[string]bool{}
		}
		if !set.names[d.name] {
			set.names[d.name] = true
			set.content.append(d.content...)
			if d.build != nil {
				set.content.append(d.build()...)
			}
		}
	}
}
