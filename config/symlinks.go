package config

import "strings"

// Symlinks holds disable_symlinks, which restricts symbolic links in the path of a file.
type Symlinks struct {
	Rule SymlinkRule
	From Text // path prefix that is not checked
}

// SymlinkRule is the first argument of disable_symlinks.
type SymlinkRule uint8

// Rules of disable_symlinks.
const (
	SymlinksFollowed SymlinkRule = iota // off
	SymlinksRefused                     // on
	SymlinksOwned                       // if_not_owner: only links with the same owner as their target
)

func setSymlinks(s *scope, d *Directive) error {
	var l Symlinks
	given := ""
	for i, a := range d.Args {
		rule, ok := lookupKeywordExact([]keyword[SymlinkRule]{{"off", SymlinksFollowed}, {"on", SymlinksRefused}, {"if_not_owner", SymlinksOwned}}, a)
		switch {
		case ok && given != "":
			return d.Pos.Errorf(`duplicate parameters "%s %s"`, given, a)
		case ok:
			l.Rule, given = rule, a
		case strings.HasPrefix(a, "from="):
			l.From = d.text(i)
			l.From.Value = strings.TrimPrefix(a, "from=")
		default:
			return d.Pos.Errorf(`invalid parameter "%s"`, a)
		}
	}
	switch {
	case given == "":
		return d.Pos.Errorf(`"disable_symlinks" must have "off", "on" or "if_not_owner" parameter`)
	case given == "off" && l.From.Value != "":
		return d.Pos.Errorf(`"from=" cannot be used with "off" parameter`)
	}
	s.settings.Symlinks = l
	return nil
}
