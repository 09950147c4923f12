package config

import (
	"slices"
	"strings"
)

// Referers holds valid_referers.
type Referers struct {
	None    bool // also accept a missing Referer header
	Blocked bool // also accept a Referer masked by a proxy or firewall
	Pages   []RefererPage
}

// RefererPage is a host with an optional path prefix.
type RefererPage struct {
	Pos  Pos
	Host string // lower case, with wildcards as in server_name; empty if Regex is set
	Path string
	// Regex matches what follows the scheme.
	Regex *Regex
	// HostOnly is set for a regular expression from server_name, which matches the host alone.
	HostOnly bool `fingerprint:"omitzero"`
}

// refererDirectives returns the directives behind $invalid_referer.
func refererDirectives() []directiveSpec {
	return []directiveSpec{{name: "valid_referers", contexts: InServer | InLocation, args: argsMore1, repeatable: true, set: setReferers}}
}

func setReferers(s *scope, d *Directive) error {
	r := &s.settings.Referers
	if s.firstUse("list " + d.Name) {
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
			known := len(s.server.Names)
			r.addServerNames(s.server.Names, d.Pos)
			// Names further down in the server block count too, and must be added before locations inherit the list.
			s.deferred = slices.Insert(s.deferred, 0, func() error {
				r.addServerNames(s.server.Names[known:], d.Pos)
				return nil
			})
		default:
			name, path := a, ""
			if slash := strings.IndexByte(a, '/'); slash > 0 && a[0] != '~' {
				name, path = a[:slash], a[slash:]
			}
			n := parseServerName(name, "")
			if !n.valid() {
				return d.Pos.Errorf(`invalid hostname or wildcard "%s"`, name)
			}
			if strings.HasSuffix(name, ":") {
				s.warn(d.Pos, `the referer "`+a+`" never matches, since names are compared without their scheme`, "write "+strings.TrimLeft(path, "/"))
			}
			r.add(&n, d.Pos, path)
		}
	}
	if (r.None || r.Blocked) && len(r.Pages) == 0 {
		s.deferred = append(s.deferred, func() error {
			if len(r.Pages) > 0 {
				return nil
			}
			return d.Pos.Errorf(`the "none" or "blocked" referers are specified in the "valid_referers" directive without any valid referer`)
		})
	}
	return nil
}

func (r *Referers) add(n *ServerName, at Pos, path string) {
	p := RefererPage{Pos: at, Host: n.Name, Path: path}
	if n.Kind == NameRegex {
		p.Host, p.Regex = "", &Regex{Pattern: n.Name, NoCase: true, Pos: at}
	}
	r.Pages = append(r.Pages, p)
}

func (r *Referers) addServerNames(names []ServerName, at Pos) {
	for i := range names {
		r.add(&names[i], at, "")
		r.Pages[len(r.Pages)-1].HostOnly = names[i].Kind == NameRegex
	}
}
