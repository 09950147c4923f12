package config

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
)

// ParseTree returns the directives from which c was built, with the includes expanded. It parses c.Files again, because a Config
// does not keep them. It returns nil for a generated configuration.
func (c *Config) ParseTree() []*Directive {
	if c.IsGenerated || len(c.Files) == 0 {
		return nil
	}
	p := &parser{
		opts:           &Options{}, // it reads nothing, since all files and patterns are known
		textByName:     map[string][]byte{},
		namesByPattern: c.includeMatches,
		lookalikeChars: map[Pos]*lookalikeChar{},
		includeBaseDir: c.ConfPrefix,
	}
	for _, f := range c.Files {
		p.textByName[f.Name] = f.Text
	}
	if c.Own == nil {
		return append(p.parseGlobals(c.loadOptions.Globals), p.parseFile(c.File, Pos{}, 0)...)
	}
	mainFile := c.Files[0].Name
	p.opts.sharedConfigLoader = &sharedConfigLoader{permissions: c.Shared, mainFileDir: filepath.Dir(mainFile)}
	return slices.DeleteFunc(p.parseFile(mainFile, Pos{}, 0), func(d *Directive) bool { return d.Name != "http" && d.Name != "stream" })
}

// Comment is a comment in a configuration file.
type Comment struct {
	Pos  Pos
	Text string // without "#"
	// Subject is the position of the directive that ends on the comment's line, or else of the next one.
	// It is zero if the block or file ends first.
	Subject Pos
}

// Comments returns the comments of the file, in order.
func (f File) Comments() (list []Comment) {
	l := newLexer(f.Name, f.Text)
	var lastEnd Pos // of a directive or block
	pending := 0    // the comments from this index on have no subject yet
	for {
		gapStart := l.offset
		at := l.position()
		l.skipSpace()
		for line := range bytes.Lines(f.Text[gapStart:l.offset]) {
			if _, text, ok := bytes.Cut(line, []byte("#")); ok {
				list = append(list, Comment{Pos: at, Text: strings.TrimRight(string(text), "\r\n")})
				if at == lastEnd {
					list[len(list)-1].Subject = at
					pending = len(list)
				}
			}
			at.Line++
		}
		if l.offset >= len(f.Text) {
			return list
		}
		c := f.Text[l.offset]
		if strings.IndexByte(";{}", c) < 0 {
			line := l.line
			word := l.scanRawWord()
			l.line = line + strings.Count(word.text, "\n")
			continue
		}
		l.offset++
		lastEnd = l.position()
		for i := pending; i < len(list) && c != '}'; i++ {
			list[i].Subject = lastEnd
		}
		pending = len(list)
	}
}
