package config

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/errno"
)

// maxNestingDepth limits the nesting of includes and blocks. nginx has no such limit: a file that includes itself exhausts its
// file descriptors.
const maxNestingDepth = 100

// Directive is a node of the parse tree. Include directives are replaced by the directives that they include.
type Directive struct {
	Name         string
	Args         []string
	Pos          Pos
	Open         bool         // a block follows the arguments
	Block        []*Directive // contents of the block
	End          Pos          // position of the closing brace
	argsWithVars []Text       // arguments that were parsed as text with variables
}

// parser builds the directive tree from the main file and its includes.
type parser struct {
	opts            *Options
	files           []File
	includePatterns []string               // the includes with wildcards
	openedFiles     map[string]bool        // set of the names in p.files
	lookalikeChars  map[Pos]*lookalikeChar // first invisible or confusable character of a directive, by the directive's position
	errs            []error                // parsing of a file stops at its first syntax error; other files continue
	depthExceeded   bool                   // an include cycle was found; no more files are read
	includeBaseDir  string                 // base directory for relative include paths
	isStateFile     bool                   // parsing an upstream's state file; include is forbidden, because non-root users may write it
}

// parseFile reads and parses a file. at is the position of the include directive, or zero; an error opening the file is
// reported there.
func (p *parser) parseFile(name string, at Pos, depth int) []*Directive {
	if p.depthExceeded {
		return nil
	}
	text, err := p.opts.ReadFile(name)
	if err != nil {
		p.errs = append(p.errs, openError(name, at, err))
		return nil
	}
	if text, err = NormalizeFileText(text); err != nil {
		p.errs = append(p.errs, Pos{name, 1}.Errorf("%v", err))
		return nil
	}
	// Record a file only once, even if it is included twice, so that -T prints it once.
	if p.openedFiles == nil {
		p.openedFiles = map[string]bool{}
	}
	if !p.openedFiles[name] {
		p.openedFiles[name] = true
		p.files = append(p.files, File{Name: name, Text: text, At: at})
	}
	return p.parseToEOF(newLexer(name, text), depth)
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
		p.errs = append(p.errs, err)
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
		d := &Directive{Name: words[0], Args: append([]string(nil), words[1:]...), Pos: l.position(), Open: end == endOpenBrace}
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
				p.errs = append(p.errs, err)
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
	case p.isStateFile:
		return nil, directiveError(d, "is not allowed in a state file")
	case d.Open:
		return nil, d.Pos.Errorf(`directive "include" is not terminated by ";"`)
	case len(d.Args) != 1:
		return nil, argCountError(d)
	case p.depthExceeded:
		return nil, nil
	case depth >= maxNestingDepth:
		p.depthExceeded = true
		return nil, d.Pos.Errorf("blocks and includes are nested too deeply")
	}
	name := absPath(p.includeBaseDir, d.Args[0])
	if v := p.opts.sharedConfigLoader; v != nil {
		name, _ = v.resolve(d.Args[0])
	}
	if !strings.ContainsAny(name, "*?[") {
		return p.parseFile(name, d.Pos, depth+1), nil
	}
	p.includePatterns = append(p.includePatterns, name)
	names, err := p.glob(name)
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
	names, err := p.opts.Glob(strings.ReplaceAll(pattern, "[!", "[^"))
	want := strings.Split(pattern, "/")
	return slices.DeleteFunc(names, func(name string) bool { return wildcardMatchesDotfile(want, strings.Split(name, "/")) }), err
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
