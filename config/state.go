package config

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
)

// setState loads the servers that runtime changes saved to a state file. A missing file counts as empty.
func setState(s *scope, d *Directive) error {
	u := s.upstream
	u.State = absPath(s.cfg.Prefix, d.Args[0])
	u.StatePos = d.Pos
	if other := findDeclared[Upstream](s.builder, s.http, "state", u.State); other != nil {
		return d.Pos.Errorf(`state file "%s" is used by upstream "%s" already`, u.State, other.Name)
	}
	p := &parser{opts: s.opts, base: s.cfg.ConfPrefix, lookalikes: s.lookalikes, isStateFile: true}
	list := p.parseFile(u.State, d.Pos, 0)
	for _, err := range p.errs {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		s.addError(err)
	}
	s.cfg.Files = append(s.cfg.Files, p.files...)
	c := s.child(d, InUpstream)
	for _, line := range list {
		if line.Name != "server" {
			return directiveError(line, "is not allowed in a state file")
		}
		line.Args = slices.DeleteFunc(line.Args, func(a string) bool {
			_, err := new(UpstreamServer).parseParam(line, a)
			unknown := err == errUnknownParam && a != line.Args[0]
			if unknown {
				s.warn(line.Pos, `unknown parameter "`+a+`" in a state file is passed over`, "written by a newer version of weir?")
			}
			return unknown
		})
	}
	c.walk(list)
	return nil
}

// checkState checks that an upstream with a state file has a zone and no server lines of its own.
func (u *Upstream) checkState() error {
	switch {
	case u.State == "":
		return nil
	case u.Zone == "":
		return u.StatePos.Errorf(`state file requires upstream "%s" to be in shared memory`, u.Name)
	}
	for i := range u.Servers {
		if p := u.Servers[i].Pos; p.File != u.State {
			return p.Errorf(`"server" directive is not allowed in upstream "%s", whose servers are in a state file`, u.Name)
		}
	}
	return nil
}

// AppendServer appends a server line in state file format, omitting default parameters.
func AppendServer(b []byte, s *ServerLine) []byte {
	b = append(b, "server "+quoteArg(s.Address)...)
	params := s.NonDefaultParams()
	for _, word := range params.Args() {
		b = append(b, " "+quoteArg(word)...)
	}
	return append(b, ";\n"...)
}

// quoteArg quotes word if necessary, so that the lexer reads it back unchanged.
func quoteArg(word string) string {
	if word != "" && !strings.ContainsAny(word, " \t\r\n;{}\"'\\#$") {
		return word
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(word) + `"`
}
