package config

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
)

// setState reads the servers that were written into a state file by changes at
// run time. A file that is not there yet holds none.
func setState(s *scope, d *Directive) error {
	u := s.upstream
	u.State = absolute(s.cfg.Prefix, d.Args[0])
	u.StatePos = d.Pos
	if other := declared[Upstream](s.builder, s.http, "state", u.State); other != nil {
		return d.Pos.Errorf(`state file "%s" is used by upstream "%s" already`, u.State, other.Name)
	}
	p := &parser{opts: s.opts, base: s.cfg.ConfPrefix, strays: s.strays, state: true}
	list := p.parseFile(u.State, d.Pos, 0)
	for _, err := range p.faults {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		s.fault(err)
	}
	s.cfg.Files = append(s.cfg.Files, p.files...)
	c := s.child(d, InUpstream)
	for _, line := range list {
		if line.Name != "server" {
			return fail(line, "is not allowed in a state file")
		}
		line.Args = slices.DeleteFunc(line.Args, func(a string) bool {
			_, err := new(UpstreamServer).param(line, a)
			unknown := err == errNoParameter && a != line.Args[0]
			if unknown {
				s.warn(line.Pos, `unknown parameter "`+a+`" in a state file is passed over`, "written by a newer version of weir?")
			}
			return unknown
		})
	}
	c.walk(list)
	return nil
}

// checkState applies what a state file asks of the block it belongs to.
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

// AppendServer appends a server line as a state file has it: with what is not
// as it would be without being written.
func AppendServer(b []byte, s *ServerLine) []byte {
	b = append(b, "server "+quoted(s.Address)...)
	written := s.Written()
	for _, word := range written.Words() {
		b = append(b, " "+quoted(word)...)
	}
	return append(b, ";\n"...)
}

// quoted writes a word so that it is read again as it is.
func quoted(word string) string {
	if word != "" && !strings.ContainsAny(word, " \t\r\n;{}\"'\\#$") {
		return word
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(word) + `"`
}
