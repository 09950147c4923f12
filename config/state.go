package config

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
)

// setStateFile loads the servers that runtime changes saved to a state file. A missing file counts as empty.
func setStateFile(s *blockScope, d *Directive) error {
	u := s.upstream
	u.State = s.writableFileFromPrefix(d.Pos, d.Args[0], FileInput)
	u.StatePos = d.Pos
	if other := findDeclared[Upstream](s.builder, s.httpBlock, "state", u.State); other != nil {
		return d.Pos.Errorf(`state file "%s" is already used by upstream "%s"`, u.State, other.Name)
	}
	opts := s.opts
	if v := opts.sharedConfigLoader; v != nil { // read an upstream's state file from this node's disk, even when loading the cluster's shared configuration
		opts = v.localConfigOpts
		if !v.permissions.Writable.Allows(u.State) {
			return nil // no second error: writableFileFromPrefix has already reported the forbidden path
		}
	}
	p := &parser{opts: opts, includeBaseDir: s.cfg.ConfPrefix, lookalikeChars: s.lookalikeChars, includeForbiddenIn: "a state file"}
	list := p.parseFile(u.State, d.Pos, 0)
	for _, err := range p.errs {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		s.addError(err)
	}
	s.cfg.Files = append(s.cfg.Files, p.files...)
	c := s.childScope(d, InUpstream)
	for _, line := range list {
		if line.Name != "server" {
			return directiveError(line, "is not allowed in a state file")
		}
		if err := rejectConfigFileOnlyParams(line.Pos, line.Args[min(1, len(line.Args)):]); err != nil {
			return err
		}
		line.Args = slices.DeleteFunc(line.Args, func(a string) bool {
			_, err := new(UpstreamServer).parseParam(line, a)
			unknown := err == errUnknownParam && a != line.Args[0]
			if unknown {
				s.warn(line.Pos, `unknown parameter "`+a+`" in state file, ignored`, "the file may have been written by a newer version of weir")
			}
			return unknown
		})
	}
	c.applyBlock(list)
	return nil
}

// checkStateFile checks that an upstream with a state file has a zone and no server lines of its own.
func (u *Upstream) checkStateFile() error {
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

// AppendServerLine appends a server line in state file format, omitting default parameters.
func AppendServerLine(b []byte, s *ServerLine) []byte {
	b = append(b, "server "+quoteArg(s.Address)...)
	params := s.NonDefaultParams()
	for _, word := range append(s.ConfigFileOnlyArgs(), params.Args()...) {
		b = append(b, " "+quoteArg(word)...)
	}
	return append(b, ";\n"...)
}

// quoteArg quotes word if necessary, so that the lexer reads it back unchanged.
func quoteArg(word string) string {
	if word != "" && !strings.ContainsAny(word, " \t\r\n;{}\"'\\#$") {
		return word
	}
	return `"` + strings.ReplaceAll(strings.ReplaceAll(word, `\`, `\\`), `"`, `\"`) + `"`
}
