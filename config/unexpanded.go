package config

// ParseUnexpanded parses the text of one file. It reads no other file, so the result still has its include directives.
func ParseUnexpanded(f File) ([]*Directive, error) {
	l := newLexer(f.Name, f.Text)
	var p parser
	open := []*Directive{{}}
	for len(open) <= maxNestingDepth+1 {
		words, end, err := l.next()
		parent := open[len(open)-1]
		switch {
		case err != nil:
			return nil, err
		case end == endFile && len(open) == 1:
			return parent.Block, nil
		case end == endFile:
			return nil, l.unexpectedEOF()
		case end == endCloseBrace && len(open) == 1:
			return nil, l.position().Errorf(`unexpected "}"`)
		case end == endCloseBrace:
			parent.End = l.position()
			open = open[:len(open)-1]
			continue
		}
		d := p.newDirective(words)
		d.Pos = l.position()
		d.Open = end == endOpenBrace
		parent.Block = append(parent.Block, d)
		if d.Open {
			open = append(open, d)
		}
	}
	return nil, l.position().Errorf("blocks are nested too deeply")
}
