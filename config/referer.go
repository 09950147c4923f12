package config

import (
	"slices"
	"strings"
)

// Referers holds valid_referers.
type Referers struct {
	None    bool // also accept a missing Referer header
	Blocked bool // also accept a Referer masked by a proxy or firewall
	Pages   []RefererPattern
}

// RefererPattern is a host with an optional path prefix.
type RefererPattern struct {
	Pos  Pos
	Host string // lower case, with wildcards as in server_name; empty if Regex is set
	Path string
	// Regex matches the Referer URL without its scheme.
	Regex *Regex
	// HostOnly is set for a regular expression from server_name, which matches the host alone.
	HostOnly bool
}

// refererDirectives returns the directives behind $invalid_referer.
func refererDirectives() []directiveSpec {
	return []directiveSpec{{name: "valid_referers", allowedContexts: InServer | InLocation, allowedArgs: args1OrMore, repeatable: true, apply: setReferers}}
}

func setReferers(s *blockScope, d *Directive) error {
	r := &s.settings.Referers
	if s.markDirectiveSeen("list " + d.Name) {
		*r = Referers{}
	}
	for _, a := range d.Args {
		switch {
		case a == "":
			return d.Pos.Errorf(`invalid referer "%s"`, a)
		case a == "~":
			return d.Pos.Errorf(`empty regex in "%s"`, a)
		case a == "none":
			r.None = true
		case a == "blocked":
			r.Blocked = true
		case a == "server_names":
			if !s.markDirectiveSeen("valid_referers server_names") {
				continue
			}
			known := len(s.server.Names)
			r.addServerNames(s.server.Names, d.Pos)
			// "valid_referers server_names" also covers server_name directives later in the block. Add those names in
			// the first deferred step, before locations inherit the list.
			s.afterDirectivesFuncs = slices.Insert(s.afterDirectivesFuncs, 0, func() error {
				r.addServerNames(s.server.Names[known:], d.Pos)
				return nil
			})
		default:
			name := a
			path := ""
			if slash := strings.IndexByte(a, '/'); slash > 0 && a[0] != '~' {
				name, path = a[:slash], a[slash:]
			}
			n := parseServerName(name, "")
			if !n.valid() {
				return d.Pos.Errorf(`invalid hostname or wildcard "%s"`, name)
			}
			if strings.HasSuffix(name, ":") {
				s.warn(d.Pos, `referer "`+a+`" never matches, because referers are compared without the scheme`, "use "+strings.TrimLeft(path, "/"))
			}
			r.addPattern(&n, d.Pos, path)
		}
	}
	if (r.None || r.Blocked) && len(r.Pages) == 0 {
		s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
			if len(s.settings.Referers.Pages) > 0 {
				return nil
			}
			return d.Pos.Errorf(`the "none" or "blocked" referers are specified in the "valid_referers" directive without any valid referer`)
		})
	}
	return nil
}

func (r *Referers) addPattern(n *ServerName, at Pos, path string) {
	p := RefererPattern{Pos: at, Host: n.Name, Path: path}
	if n.Kind == NameRegex {
		p.Host = ""
		p.Regex = &Regex{Pattern: n.Name, NoCase: true, Pos: at}
	}
	r.Pages = append(r.Pages, p)
}

func (r *Referers) addServerNames(names []ServerName, at Pos) {
	for i := range names {
		r.addPattern(&names[i], at, "")
		r.Pages[len(r.Pages)-1].HostOnly = names[i].Kind == NameRegex
	}
}
