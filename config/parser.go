package config

import (
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/internal/errno"
)

// maxDepth limits the nesting of includes and blocks. nginx has no such limit: a file that includes itself exhausts its
// file descriptors.
const maxDepth = 100

// Directive is a node of the parse tree. Include directives are replaced by the directives that they include.
type Directive struct {
	Name  string
	Args  []string
	Pos   Pos
	Open  bool         // a block follows the arguments
	Block []*Directive // contents of the block
	End   Pos          // position of the closing brace
	texts []Text       // arguments that were parsed as text with variables
}

// parser builds the directive tree from the main file and its includes.
type parser struct {
	opts        *Options
	files       []File
	opened      map[string]bool    // the names in files
	lookalikes  map[Pos]*lookalike // keyed by directive position
	errs        []error            // parsing of a file stops at its first syntax error; other files continue
	tooDeep     bool               // an include cycle was found; no more files are read
	base        string             // the conf prefix, for relative includes
	isStateFile bool               // include is forbidden, because non-root users may write state files
}

// parseFile reads and parses a file. An error opening it is reported at position at, unless that is zero.
func (p *parser) parseFile(name string, at Pos, depth int) []*Directive {
	if p.tooDeep {
		return nil
	}
	text, err := p.opts.ReadFile(name)
	if err != nil {
		p.errs = append(p.errs, &Error{Msg: "open() \"" + name + "\" failed (" + errno.Text(err) + ")", File: at.File, Line: at.Line, Err: err})
		return nil
	}
	if text, err = PlainText(text); err != nil {
		p.errs = append(p.errs, Pos{name, 1}.Errorf("%v", err))
		return nil
	}
	// A file that is included twice is stored, and dumped, only once.
	if p.opened == nil {
		p.opened = map[string]bool{}
	}
	if !p.opened[name] {
		p.opened[name] = true
		p.files = append(p.files, File{Name: name, Text: text, At: at})
	}
	l := newLexer(name, text)
	block, closed, err := p.parseBlock(l, depth)
	if err == nil && closed {
		err = l.position().Errorf(`unexpected "}"`)
	}
	if err != nil {
		p.errs = append(p.errs, err)
	}
	return block
}

// parseGlobals parses the argument of -g: directives of the main context
// without blocks.
func (p *parser) parseGlobals(text string) []*Directive {
	l := &lexer{file: "command line", text: []byte(text)}
	list, closed, err := p.parseBlock(l, 0)
	if err == nil && closed {
		err = l.position().Errorf(`unexpected "}"`)
	}
	if err != nil {
		p.errs = append(p.errs, err)
	}
	return list
}

func newDirective(words []string, at Pos) *Directive {
	return &Directive{Name: words[0], Args: append([]string(nil), words[1:]...), Pos: at}
}

// parseBlock parses directives up to a closing brace or the end of the text; closed reports which. On error it also
// returns the directives parsed so far.
func (p *parser) parseBlock(l *lexer, depth int) (list []*Directive, closed bool, err error) {
	for {
		words, end, err := l.next()
		if l.lookalike != nil && err != nil {
			err = l.lookalike.toError()
		} else if l.lookalike != nil {
			p.lookalikes[l.position()] = l.lookalike
		}
		if err != nil {
			return list, false, err
		}
		if end == endClose || end == endFile {
			return list, end == endClose, nil
		}
		d := newDirective(words, l.position())
		d.Open = end == endOpen
		if d.Open && l.line == 0 {
			return list, false, l.position().Errorf("block directives are not supported in -g option")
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
			if err := p.parseChild(d, l, depth); err != nil {
				return list, false, err
			}
		}
	}
}

func (p *parser) parseChild(d *Directive, l *lexer, depth int) error {
	if depth >= maxDepth {
		return l.position().Errorf("blocks and includes are nested too deep")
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
		return nil, d.Pos.Errorf(`invalid number of arguments in "include" directive`)
	case p.tooDeep:
		return nil, nil
	case depth >= maxDepth:
		p.tooDeep = true
		return nil, d.Pos.Errorf("blocks and includes are nested too deep")
	}
	name := absPath(p.base, d.Args[0])
	if !strings.ContainsAny(name, "*?[") {
		return p.parseFile(name, d.Pos, depth+1), nil
	}
	names, err := p.glob(name)
	if err != nil {
		return nil, &Error{Msg: "glob() \"" + name + "\" failed", File: d.Pos.File, Line: d.Pos.Line, Err: err}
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
	if err != nil {
		return nil, err
	}
	want := strings.Split(pattern, "/")
	visible := names[:0]
	for _, name := range names {
		if !hiddenByWildcard(want, strings.Split(name, "/")) {
			visible = append(visible, name)
		}
	}
	return visible, nil
}

func hiddenByWildcard(pattern, name []string) bool {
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
