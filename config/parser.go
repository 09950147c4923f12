package config

import (
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/config/errno"
)

// maxDepth bounds nested includes and nested blocks. nginx has no such bound: a
// file that includes itself runs it out of file descriptors.
const maxDepth = 100

// Directive is one directive of the tree that the parser makes of the words. An
// include is not in the tree; what it includes stands in its place.
type Directive struct {
	Name  string
	Args  []string
	Pos   Pos
	Open  bool         // whether a block follows the words
	Block []*Directive // what stands in the block
	End   Pos          // place of the closing brace
	texts []Text       // arguments that were read as text with variables
}

// parser makes a tree of the main file and everything it includes.
type parser struct {
	opts    *Options
	files   []File
	opened  map[string]bool // the names in files
	strays  map[Pos]*stray  // by the places of their directives
	faults  []error         // a file is read up to its first one, the others go on
	tooDeep bool            // files include each other: nothing more is read
	base    string          // the conf prefix, for relative includes
	state   bool            // a state file, which others than root may write: it names no files
}

// parseFile reads a file and parses it; errors in opening it end with at,
// unless at is the zero Pos.
func (p *parser) parseFile(name string, at Pos, depth int) []*Directive {
	if p.tooDeep {
		return nil
	}
	text, err := p.opts.ReadFile(name)
	if err != nil {
		p.faults = append(p.faults, &Error{Msg: "open() \"" + name + "\" failed (" + errno.Text(err) + ")", File: at.File, Line: at.Line, Err: err})
		return nil
	}
	if text, err = PlainText(text); err != nil {
		p.faults = append(p.faults, Pos{name, 1}.Errorf("%v", err))
		return nil
	}
	// A file that is included twice is kept, and dumped, once.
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
		err = l.place().Errorf(`unexpected "}"`)
	}
	if err != nil {
		p.faults = append(p.faults, err)
	}
	return block
}

// parseGlobals parses the argument of -g: directives of the main context
// without blocks.
func (p *parser) parseGlobals(text string) []*Directive {
	l := &lexer{file: "command line", text: []byte(text)}
	list, closed, err := p.parseBlock(l, 0)
	if err == nil && closed {
		err = l.place().Errorf(`unexpected "}"`)
	}
	if err != nil {
		p.faults = append(p.faults, err)
	}
	return list
}

func newDirective(words []string, at Pos) *Directive {
	return &Directive{Name: words[0], Args: append([]string(nil), words[1:]...), Pos: at}
}

// parseBlock reads directives up to a closing brace or the end of the text and
// says which it was. With an error it gives those before it.
func (p *parser) parseBlock(l *lexer, depth int) (list []*Directive, closed bool, err error) {
	for {
		words, end, err := l.next()
		if l.stray != nil && err != nil {
			err = l.stray.fault()
		} else if l.stray != nil {
			p.strays[l.place()] = l.stray
		}
		if err != nil {
			return list, false, err
		}
		if end == endClose || end == endFile {
			return list, end == endClose, nil
		}
		d := newDirective(words, l.place())
		d.Open = end == endOpen
		if d.Open && l.line == 0 {
			return list, false, l.place().Errorf("block directives are not supported in -g option")
		}
		if d.Name == "include" {
			included, err := p.include(d, depth)
			if err != nil && d.Open {
				return list, false, err
			}
			if err != nil {
				p.faults = append(p.faults, err)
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
		return l.place().Errorf("blocks and includes are nested too deep")
	}
	var closed bool
	var err error
	d.Block, closed, err = p.parseBlock(l, depth+1)
	d.End = l.place()
	if err == nil && !closed {
		err = l.place().Errorf(`unexpected end of file, expecting "}"`)
	}
	return err
}

// include gives the directives of the files that an include names. A name with
// wildcards may match nothing; a plain name must exist.
func (p *parser) include(d *Directive, depth int) ([]*Directive, error) {
	switch {
	case p.state:
		return nil, fail(d, "is not allowed in a state file")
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
	name := absolute(p.base, d.Args[0])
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

// glob expands a pattern as the shell does: in sorted order, and without hidden
// files where the pattern begins with a wildcard.
func (p *parser) glob(pattern string) ([]string, error) {
	names, err := p.opts.Glob(strings.ReplaceAll(pattern, "[!", "[^"))
	if err != nil {
		return nil, err
	}
	want := strings.Split(pattern, "/")
	kept := names[:0]
	for _, name := range names {
		if !hiddenByWildcard(want, strings.Split(name, "/")) {
			kept = append(kept, name)
		}
	}
	return kept, nil
}

func hiddenByWildcard(pattern, name []string) bool {
	for i := range min(len(pattern), len(name)) {
		if strings.HasPrefix(name[i], ".") && strings.IndexAny(pattern[i], "*?[") == 0 {
			return true
		}
	}
	return false
}

// absolute gives name, or base and name if name is relative.
func absolute(base, name string) string {
	if strings.HasPrefix(name, "/") {
		return name
	}
	return filepath.Join(base, name)
}
