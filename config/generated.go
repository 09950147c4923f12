package config

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/confine"
)

// Generated holds http and stream blocks that a program has built as data, so that no value passes through the lexer. The File of
// each directive's position names its origin, such as "Ingress shop/web". The blocks are confined like a shared configuration
// whose shared_config block allows only WritableDir.
type Generated struct {
	Blocks      []*Directive
	Files       map[string][]byte // the files that the directives read, by relative name
	WritableDir string
}

// LoadGenerated combines own, the node's local configuration, with generated blocks, which it does not modify. The error is a
// *[LoadError].
func LoadGenerated(own *Config, g *Generated) (*Config, error) {
	nothing := confine.New(nil, nil)
	permissions := &SharedConfig{Servable: nothing, Readable: nothing, Connectable: nothing, Writable: confine.New([]string{g.WritableDir}, nil)}
	p, cfg := newConfinedParser(own, own.loadOptions, permissions, generatedFiles(g.Files))
	cfg.IsGenerated = true
	b := p.newBuilder(cfg)
	b.buildModel(cloneDirectives(g.Blocks))
	return b.finish()
}

// cloneDirectives returns a copy of a tree for the builder, which writes to its nodes.
func cloneDirectives(list []*Directive) []*Directive {
	nodes := make([]Directive, len(list))
	clone := slices.Clone(list)
	for i, d := range list {
		nodes[i] = Directive{Name: d.Name, Args: d.Args, Pos: d.Pos, Open: d.Open, End: d.End, Block: cloneDirectives(d.Block)}
		clone[i] = &nodes[i]
	}
	return clone
}

// generatedFiles implements SharedConfigFiles for Generated.Files.
type generatedFiles map[string][]byte

func (generatedFiles) MainFile() string               { return "/generated.conf" }
func (generatedFiles) Include(string) ([]byte, error) { return nil, fs.ErrNotExist }
func (generatedFiles) Glob(string) ([]string, error)  { return nil, fs.ErrNotExist }
func (generatedFiles) IsNodeLocal(string) bool        { return false }
func (generatedFiles) Secret(string) (string, bool)   { return "", false }

func (f generatedFiles) Data(path string) (name string, data []byte, err error) {
	name = strings.TrimPrefix(path, "/")
	data, ok := f[name]
	if !ok {
		return "", nil, fs.ErrNotExist
	}
	return name, data, nil
}

// ParseSnippet parses text on its own, so that it cannot close an enclosing block. It reads no file. origin is the File of the
// positions. The error is an *[Error].
func ParseSnippet(origin, text string) ([]*Directive, error) {
	normalized := NormalizeFileText([]byte(text))
	p := &parser{lookalikeChars: map[Pos]*lookalikeChar{}, includeForbiddenIn: "a snippet"}
	list := p.parseToEOF(newLexer(origin, normalized), 0)
	if len(p.errs) > 0 {
		return nil, p.errs[0]
	}
	return list, nil
}

// AppendDirectives appends text that parses as list. With origins, a comment names the File of each position that differs from that
// of the enclosing block.
func AppendDirectives(text []byte, list []*Directive, origins bool) []byte {
	return appendBlock(text, list, "", Pos{}, origins)
}

func appendBlock(text []byte, list []*Directive, indent string, parent Pos, origins bool) []byte {
	for _, d := range list {
		text = append(text, indent...)
		text = append(text, quoteIfNeeded(d.Name)...)
		for _, arg := range d.Args {
			text = append(append(text, ' '), quoteIfNeeded(arg)...)
		}
		if d.Open {
			text = append(text, " {"...)
		} else {
			text = append(text, ';')
		}
		if origins && d.Pos.File != parent.File && !strings.ContainsAny(d.Pos.File, "\r\n") {
			text = append(append(text, " # "...), d.Pos.File...)
		}
		text = append(text, '\n')
		if d.Open {
			text = appendBlock(text, d.Block, indent+"    ", d.Pos, origins)
			text = append(append(text, indent...), "}\n"...)
		}
	}
	return text
}

// quoteIfNeeded is quoteArg, except that a dollar sign alone is no reason for quotes.
func quoteIfNeeded(word string) string {
	if plain := strings.ReplaceAll(word, "$", "x"); quoteArg(plain) == plain && !strings.HasSuffix(word, "$") {
		return word
	}
	return quoteArg(word)
}

// Origin names the directives of a generated block that one object or annotation has added.
type Origin struct {
	Name       string
	Directives []string
}

// originsOf returns the origins of the directives in a block that differ from the block's own. It is nil unless the configuration is
// generated.
func (b *builder) originsOf(block *Directive) (list []Origin) {
	if !b.cfg.IsGenerated {
		return nil
	}
	for _, d := range block.Block {
		if d.Open || d.Pos.File == block.Pos.File {
			continue
		}
		i := slices.IndexFunc(list, func(o Origin) bool { return o.Name == d.Pos.File })
		if i < 0 {
			i = len(list)
			list = append(list, Origin{Name: d.Pos.File})
		}
		if !slices.Contains(list[i].Directives, d.Name) {
			list[i].Directives = append(list[i].Directives, d.Name)
		}
	}
	return list
}
