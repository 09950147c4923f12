package config

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/internal/errno"
)

// maxNestingDepth limits the nesting of includes and blocks. nginx has no such limit: a file that includes itself exhausts its
// file descriptors.
const maxNestingDepth = 100

// Directive is a node of the parse tree. Include directives are replaced by the directives that they include.
type Directive struct {
	Name           string
	Args           []string
	Pos            Pos
	Open           bool           // a block follows the arguments
	namesVariables bool           // an argument is the name of a variable, or has stored secrets that were replaced
	Block          []*Directive   // contents of the block
	End            Pos            // position of the closing brace
	argsWithVars   []Text         // arguments that were parsed as text with variables
	spec           *directiveSpec // set by the builder; nil in a block with its own syntax, such as map
}

// countChildren returns the number of directives with the given name directly inside d's block.
func (d *Directive) countChildren(name string) (n int) {
	for _, child := range d.Block {
		if child.Name == name {
			n++
		}
	}
	return n
}

// parser builds the directive tree from the main file and its includes.
type parser struct {
	opts            *Options
	files           []File
	includePatterns []string            // the includes with wildcards
	textByName      map[string][]byte   // the text of each of p.files
	namesByPattern  map[string][]string // the matches of each of includePatterns
	budget          includeBudget
	lookalikeChars  map[Pos]*lookalikeChar // first invisible or confusable character of a directive, by the directive's position
	errs            []error                // parsing of a file stops at its first syntax error; other files continue
	limitExceeded   bool                   // includes form a cycle or repeat too much; no more files are read
	includeBaseDir  string                 // base directory for relative include paths
	// includeForbiddenIn, if set, names the kind of text that is parsed, whose authors must not be able to read files.
	includeForbiddenIn string

	freeDirectives []Directive // see newDirective
	freeArgs       []string
}

// parseFile reads and parses a file. at is the position of the include directive, or zero; an error opening the file is
// reported there.
func (p *parser) parseFile(name string, at Pos, depth int) []*Directive {
	if p.limitExceeded {
		return nil
	}
	if p.budget.isExceeded() {
		p.limitExceeded = true
		p.addError(at.Errorf("files are included too many times"))
		return nil
	}
	text, known := p.textByName[name]
	if !known {
		var err error
		text, err = p.readFile(name, at)
		if err != nil {
			p.addError(err)
			return nil
		}
	}
	l := newLexer(name, text)
	l.isRepeated = p.budget.addFile(text)
	list := p.parseToEOF(l, depth)
	if p.limitExceeded && p.budget.isExceeded() {
		return nil // the model of these directives would take several times the memory that the limit allows
	}
	return list
}

// readFile reads a file for the first time, and records it.
func (p *parser) readFile(name string, at Pos) ([]byte, error) {
	file, err := p.opts.ReadFile(name)
	if err != nil {
		return nil, openError(name, at, err)
	}
	text := NormalizeFileText(file)
	if err := CheckDecodedText(file, text); err != nil {
		return nil, Pos{File: name, Line: 1}.Errorf("%v", err)
	}
	if p.textByName == nil {
		p.textByName = map[string][]byte{}
	}
	p.textByName[name] = text
	p.files = append(p.files, File{Name: name, Text: text, At: at})
	return text, nil
}

func (p *parser) addError(err error) {
	p.errs = append(p.errs, err)
	if len(p.errs) > maxErrors {
		p.limitExceeded = true
	}
}

func openError(name string, at Pos, err error) *Error {
	return &Error{Msg: "open() \"" + name + "\" failed (" + errno.Text(err) + ")", File: at.File, Line: at.Line, Err: err}
}

// parseToEOF parses the whole text of l and records any error.
func (p *parser) parseToEOF(l *lexer, depth int) []*Directive {
	list, closed, err := p.parseBlock(l, depth)
	if err == nil && closed {
		err = l.position().Errorf(`unexpected "}"`)
	}
	if err != nil {
		p.addError(err)
	}
	return list
}

// parseGlobals parses the argument of -g: directives of the main context without blocks.
func (p *parser) parseGlobals(text string) []*Directive {
	return p.parseToEOF(&lexer{fileName: "command line", text: []byte(text)}, 0)
}

// parseBlock parses directives up to a closing brace or the end of the text; closed reports which. On error it also
// returns the directives parsed so far.
func (p *parser) parseBlock(l *lexer, depth int) (list []*Directive, closed bool, err error) {
	for {
		words, end, err := l.next()
		if l.firstLookalikeChar != nil && err != nil {
			err = l.firstLookalikeChar.toError()
		} else if l.firstLookalikeChar != nil {
			p.lookalikeChars[l.position()] = l.firstLookalikeChar
		}
		if err != nil {
			return list, false, err
		}
		if end == endCloseBrace || end == endFile {
			return list, end == endCloseBrace, nil
		}
		d := p.newDirective(words)
		d.Pos = l.position()
		d.Open = end == endOpenBrace
		if l.isRepeated {
			p.budget.repeatedCost += int64(d.cost())
		}
		if d.Open && l.line == 0 {
			return list, false, l.position().Errorf("block directives are not supported in -g option")
		}
		if d.Open && strings.HasSuffix(d.Name, "_by_lua_block") { // Lua code follows, which the lexer would misread
			return list, false, unsupportedError(d, reasonNoLua)
		}
		if d.Name == "include" {
			included, err := p.expandInclude(d, depth)
			if err != nil && d.Open {
				return list, false, err
			}
			if err != nil {
				p.addError(err)
			}
			list = append(list, included...)
			continue
		}
		list = append(list, d)
		if d.Open {
			if err := p.parseChildBlock(d, l, depth); err != nil {
				return list, false, err
			}
		}
	}
}

// newDirective returns a directive with the given name and arguments. It allocates directives and argument lists in batches,
// which takes a quarter off the time for parsing.
func (p *parser) newDirective(words []string) *Directive {
	const batchSize = 64
	if len(p.freeDirectives) == 0 {
		p.freeDirectives = make([]Directive, batchSize)
	}
	d := &p.freeDirectives[0]
	p.freeDirectives = p.freeDirectives[1:]
	d.Name = words[0]
	if n := len(words) - 1; n > 0 {
		if len(p.freeArgs) < n {
			p.freeArgs = make([]string, max(n, batchSize))
		}
		d.Args = p.freeArgs[:n:n]
		p.freeArgs = p.freeArgs[n:]
		copy(d.Args, words[1:])
	}
	return d
}

func (p *parser) parseChildBlock(d *Directive, l *lexer, depth int) error {
	if depth >= maxNestingDepth {
		return l.position().Errorf("blocks and includes are nested too deeply")
	}
	var closed bool
	var err error
	d.Block, closed, err = p.parseBlock(l, depth+1)
	d.End = l.position()
	if err == nil && !closed {
		err = l.position().Errorf(`unexpected end of file, expecting "}"`)
	}
	return err
}

// expandInclude returns the directives of the files that an include names. A pattern may match nothing, but a plain
// name must exist.
func (p *parser) expandInclude(d *Directive, depth int) ([]*Directive, error) {
	switch {
	case p.includeForbiddenIn != "":
		return nil, directiveError(d, "is not allowed in "+p.includeForbiddenIn)
	case d.Open:
		return nil, d.Pos.Errorf(`directive "include" is not terminated by ";"`)
	case len(d.Args) != 1:
		return nil, argCountError(d)
	case p.limitExceeded:
		return nil, nil
	case depth >= maxNestingDepth:
		p.limitExceeded = true
		return nil, d.Pos.Errorf("blocks and includes are nested too deeply")
	}
	name := absPath(p.includeBaseDir, d.Args[0])
	if v := p.opts.sharedConfigLoader; v != nil {
		name, _ = v.resolve(d.Args[0])
	}
	if !strings.ContainsAny(name, "*?[") {
		return p.parseFile(name, d.Pos, depth+1), nil
	}
	names, err := p.glob(name)
	if errors.Is(err, syscall.E2BIG) {
		p.limitExceeded = true
		return nil, d.Pos.Errorf(`"%s" matches more than %d files or directories`, name, maxGlobMatches)
	}
	if err != nil {
		return nil, &Error{Msg: "glob() \"" + name + "\" failed (" + errno.Text(err) + ")", File: d.Pos.File, Line: d.Pos.Line, Err: err}
	}
	var list []*Directive
	for _, n := range names {
		list = append(list, p.parseFile(n, d.Pos, depth+1)...)
	}
	return list, nil
}

// glob expands a pattern as the shell does: results are sorted, and a leading wildcard does not match hidden files.
func (p *parser) glob(pattern string) ([]string, error) {
	if names, known := p.namesByPattern[pattern]; known {
		return names, nil
	}
	p.includePatterns = append(p.includePatterns, pattern)
	names, err := p.opts.Glob(strings.ReplaceAll(pattern, "[!", "[^"))
	if err != nil {
		return nil, err
	}
	want := strings.Split(pattern, "/")
	names = slices.DeleteFunc(names, func(name string) bool { return wildcardMatchesDotfile(want, strings.Split(name, "/")) })
	if p.namesByPattern == nil {
		p.namesByPattern = map[string][]string{}
	}
	p.namesByPattern[pattern] = names
	return names, nil
}

func wildcardMatchesDotfile(pattern, name []string) bool {
	for i := range min(len(pattern), len(name)) {
		if strings.HasPrefix(name[i], ".") && strings.IndexAny(pattern[i], "*?[") == 0 {
			return true
		}
	}
	return false
}

// absPath returns name, joined to base if it is relative.
func absPath(base, name string) string {
	if strings.HasPrefix(name, "/") {
		return name
	}
	return filepath.Join(base, name)
}
