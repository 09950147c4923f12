package configdiff

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/configlint"
)

// bypass is a step of the rewrite phase with which a request may get content before the access phase has checked it.
type bypass struct {
	value                   // the step, in its "if"
	paths    []config.Regex // what a path must match, as far as that is known
	responds bool           // it is a "return" that certainly reveals something
}

// bypasses returns those of a location's steps, or of a server's. After a server's rewrite, even "break" selects another location.
func (s *side) bypasses(steps []config.RewriteInstruction, settings *config.Settings, inServer bool) (list []bypass) {
	for i, step := range steps {
		v, _ := s.step(step)
		switch step := step.(type) {
		case *config.Return:
			if step.Code < http.StatusMultipleChoices || replacesError(settings, step.Code) {
				list = append(list, bypass{value: v, responds: step.Code < http.StatusMultipleChoices})
			}
			return list
		case *config.Break:
			return list
		case *config.Rewrite:
			if selectsLocation(step, steps[i+1:], inServer) {
				list = append(list, bypass{value: v, paths: []config.Regex{step.Regex}})
			}
		case *config.If:
			isEmptyResponse := finalReturn(step.Body.Rewrite) != nil && finalReturn(step.Body.Rewrite).Text.Value == ""
			for _, inner := range s.bypasses(step.Body.Rewrite, cmp.Or(step.Body.Settings, settings), inServer) {
				list = append(list, bypass{
					value:    join(" ", s.conditionAfter(steps[:i], step.Condition), literal("{"), inner.value, literal("}")),
					paths:    append(pathsOf(step.Condition), inner.paths...),
					responds: inner.responds && !isEmptyResponse, // such as that to a CORS preflight request
				})
			}
		}
	}
	return list
}

// conditionAfter returns a condition whose id includes the earlier steps, if they set a variable that it reads.
func (s *side) conditionAfter(earlier []config.RewriteInstruction, c config.Condition) value {
	v := s.condition(c)
	read := wordSet(s.expand(v))
	sets := assignments(ownBlocks(&config.Location{Settings: &config.Settings{}, Rewrite: earlier}))
	if slices.ContainsFunc(sets, func(set *config.Set) bool { return read["$"+config.VariableName(set.Name)] }) {
		steps, _ := s.steps(earlier)
		v.id += join("; ", steps...).id
	}
	return v
}

// selectsLocation reports whether a rewrite may send a request to another location.
func selectsLocation(r *config.Rewrite, later []config.RewriteInstruction, inServer bool) bool {
	switch {
	case mayRespond(r):
		return false
	case r.Flag != config.RewriteNoFlag:
		return inServer || r.Flag == config.RewriteLast
	case finalReturn(later) != nil:
		return false
	}
	isBreak := func(step config.RewriteInstruction) bool {
		_, ok := step.(*config.Break)
		return ok
	}
	return inServer || !slices.ContainsFunc(later, isBreak)
}

// replacesError reports whether an error_page may turn a status into a success, as in "error_page 418 = @app".
func replacesError(s *config.Settings, status int) bool {
	i := slices.IndexFunc(s.ErrorPages, func(page config.ErrorPage) bool { return page.Code == status })
	return i >= 0 && s.ErrorPages[i].Response != 0 && s.ErrorPages[i].Response < http.StatusMultipleChoices
}

// pathsOf returns what the path of a request must match to meet a condition.
func pathsOf(c config.Condition) []config.Regex {
	testsPath := slices.Contains([]string{"uri", "document_uri", "request_uri"}, config.VariableName(c.Variable.Value))
	switch {
	case !testsPath || c.Negate:
		return nil
	case c.Test == config.ConditionRegex:
		return []config.Regex{c.Regex}
	case c.Test == config.ConditionEqual && !config.VariableReference.MatchString(c.Value.Value):
		return []config.Regex{{Pattern: "^" + regexp.QuoteMeta(c.Value.Value) + "$"}}
	}
	return nil
}

func newBypasses(before, after []bypass) []bypass {
	return slices.DeleteFunc(slices.Clone(after), func(b bypass) bool {
		return slices.ContainsFunc(before, func(a bypass) bool { return a.id == b.id })
	})
}

// checksAccess reports whether a location checks some of its requests in the access phase.
func checksAccess(l *config.Location) bool {
	return finalReturn(l.Rewrite) == nil && (configlint.ChecksAccess(l) || configlint.ChecksAccess(bodyOfLimitExcept(l)))
}

// markBypasses takes the changes of the steps of two locations, and marks them if other requests skip the access phase.
func (c *comparison) markBypasses(changes []Change, a, b *config.Location) {
	if len(changes) == 0 || b.Internal {
		return
	}
	before := c.before.bypasses(a.Rewrite, a.Settings, false)
	after := c.after.bypasses(b.Rewrite, b.Settings, false)
	added := newBypasses(before, after)
	effect := MayOpen
	switch {
	case len(after) == 0 && len(before) > 0 && checksAccess(b):
		effect = Restricts
	case len(added) == 0 || !checksAccess(a):
		return
	case slices.ContainsFunc(added, func(b bypass) bool { return b.responds }) && (len(before) == 0 || finalReturn(b.Rewrite) != nil):
		effect = Opens
	}
	for i := range changes {
		if changes[i].Effect != Opens && (effect != Restricts || changes[i].Effect == "") {
			changes[i].Category = Access
			changes[i].Effect = effect
			changes[i].Detail = "return and rewrite run before the access checks"
		}
	}
}

// servesNothing reports whether every request to a location ends in a redirect or an error.
func (s *side) servesNothing(l *config.Location) bool {
	return finalReturn(l.Rewrite) != nil && len(s.bypasses(l.Rewrite, l.Settings, false)) == 0
}

// reportServerBypasses reports the protected locations from which new steps of the server take requests.
func (s *serverComparison) reportServerBypasses() error {
	a := s.serverPair.before
	b := s.serverPair.after
	before := s.before.bypasses(a.Rewrite, a.Settings, true)
	added := newBypasses(before, s.after.bypasses(stepsBeforeLocations(b), b.Settings, true))
	if len(added) == 0 || finalReturn(a.Rewrite) != nil {
		return nil
	}
	protected := slices.DeleteFunc(slices.Clone(s.oldTree.nodes), func(n *node) bool { return !checksAccess(n.Location) && !refusesAll(n.Location) })
	if len(protected) == 0 {
		return nil
	}
	search, err := s.newPathSearch(s.oldTree, s.oldTree)
	if err != nil {
		return err
	}
	newNodes := s.newTree.nodesByKey()
	for _, step := range added {
		if !step.responds && len(step.paths) > 0 && s.protectsAllAlike() {
			continue
		}
		change := Change{
			Category: Access,
			Effect:   MayOpen,
			Setting:  "rewrite directives of the server",
			After:    step.text,
			Detail:   "they run before the location's access checks",
		}
		if step.responds && len(before) == 0 {
			change.Effect = Opens
		}
		for _, n := range protected {
			example, isSure, err := search.findPathTo(n, step.paths)
			if err != nil {
				return err
			}
			if example != "" || !isSure {
				s.report(n.title, cmp.Or(newNodes[n.key], s.newTree.nodes[0]).Pos, example, []Change{change})
			}
		}
	}
	return nil
}

// protectsAllAlike reports whether a request meets the same checks in every location of the new server.
func (s *serverComparison) protectsAllAlike() bool {
	same := s.withItself()
	first := s.newTree.nodes[0].Location
	return checksAccess(first) && !slices.ContainsFunc(s.newTree.nodes[1:], func(n *node) bool {
		return slices.ContainsFunc(same.compareLocations(first, n.Location), func(c Change) bool { return c.Category == Access })
	})
}

// withItself returns a comparison for two locations of the new configuration.
func (c *comparison) withItself() *comparison {
	same := *c
	same.before = c.after
	same.clearCaches()
	return &same
}
