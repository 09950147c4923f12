package route

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/variable"
)

// DeclareVariables registers every variable that `set` or a named capture assigns, so that templates can refer to it
// regardless of their order in the file. It must be called before any template is compiled.
func DeclareVariables(t *variable.Table, http *config.HTTP) error {
	for _, m := range http.Maps {
		for _, e := range m.Entries {
			if e.Regex != nil {
				if err := declareNamedCaptures(t, e.Regex.Pattern, e.Pos); err != nil {
					return err
				}
			}
		}
	}
	for _, server := range http.Servers {
		for _, n := range server.Names {
			if n.Kind == config.NameRegex {
				if err := declareNamedCaptures(t, n.Name, n.Pos); err != nil {
					return err
				}
			}
		}
		if err := declareBlockVariables(t, server.Rewrite, server.AuthRequestSet, server.Locations); err != nil {
			return err
		}
	}
	return nil
}

// declareBlockVariables declares the variables of a server or location, including its nested locations.
func declareBlockVariables(t *variable.Table, script []config.RewriteInstruction, sets []config.Set, nested []*config.Location) error {
	if err := declareRewriteVariables(t, script); err != nil {
		return err
	}
	for _, set := range sets {
		if _, err := t.AddAssignable(set.Name); err != nil {
			return set.Pos.Errorf("%v", err)
		}
	}
	for _, l := range nested {
		if l.Kind == config.MatchRegex || l.Kind == config.MatchRegexNoCase {
			if err := declareNamedCaptures(t, l.Pattern, l.Pos); err != nil {
				return err
			}
		}
		if err := declareBlockVariables(t, l.Rewrite, l.AuthRequestSet, l.Locations); err != nil {
			return err
		}
	}
	return nil
}

func declareRewriteVariables(t *variable.Table, list []config.RewriteInstruction) (err error) {
	for _, in := range list {
		switch in := in.(type) {
		case *config.Set:
			if _, e := t.AddAssignable(in.Name); e != nil {
				err = in.Pos.Errorf("%v", e)
			}
		case *config.Rewrite:
			err = declareNamedCaptures(t, in.Regex.Pattern, in.Pos)
		case *config.If:
			err = declareNamedCaptures(t, in.Condition.Regex.Pattern, in.Pos)
			if err == nil && in.Body != nil {
				err = declareRewriteVariables(t, in.Body.Rewrite)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func declareNamedCaptures(t *variable.Table, pattern string, pos config.Pos) error {
	for _, name := range variable.GroupNames(pattern) {
		if _, err := t.AddAssignable(name); err != nil {
			return pos.Errorf("%v", err)
		}
	}
	return nil
}
