package configdiff

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
)

// compareSteps compares the directives of the rewrite phase. They are a matter of access if they decide whether a request is refused.
func (c *comparison) compareSteps(a, b []config.RewriteInstruction) []Change {
	before, oldRefusals := c.before.steps(a)
	after, newRefusals := c.after.steps(b)
	changes := inCategory(c.compareValues("rewrite directives", before, after), Routing)
	if len(changes) == 0 {
		return nil
	}
	lost := len(subtract(oldRefusals, newRefusals))
	gained := len(subtract(newRefusals, oldRefusals))
	var effect Effect
	switch {
	case lost > 0 && gained == 0:
		effect = Opens
	case lost > 0:
		effect = MayOpen
	case gained > 0:
		effect = Restricts
	case len(oldRefusals) > 0 && !slices.EqualFunc(upToLast(before, oldRefusals), upToLast(after, newRefusals), hasSameID):
		effect = MayOpen // a step before a refusal may set its variable, or skip it
	default:
		return changes
	}
	for i := range changes {
		changes[i].Category = Access
		changes[i].Effect = effect
	}
	return changes
}

func hasSameID(a, b value) bool { return a.id == b.id }

// upToLast returns the steps up to the last refusal.
func upToLast(steps, refusals []value) []value {
	return steps[:slices.IndexFunc(steps, func(v value) bool { return hasSameID(v, refusals[len(refusals)-1]) })]
}

// steps returns all steps, and those that may refuse a request.
func (s *side) steps(list []config.RewriteInstruction) (all, refusals []value) {
	for _, step := range list {
		v, refuses := s.step(step)
		all = append(all, v)
		if refuses {
			refusals = append(refusals, v)
		}
	}
	return all, refusals
}

func (s *side) step(step config.RewriteInstruction) (v value, refuses bool) {
	switch step := step.(type) {
	case *config.Set:
		directive := "set" + flag("_escape_uri", step.Escape).text + flag("_unescape_uri", step.Unescape).text
		return join(" ", literal(directive), s.word("$"+step.Name), s.result(step.Name, step.Value.Value)), false
	case *config.Rewrite:
		replacement := s.word(step.Replacement.Value + flag("?", step.DropArgs).text)
		ending := []string{"", "last", "break", "redirect", "permanent"}[step.Flag]
		return join(" ", literal("rewrite"), literal(quote(step.Regex.Pattern)), replacement, literal(ending)), false
	case *config.Return:
		return join(" ", literal(fmt.Sprint("return ", step.Code)), s.text(step.Text)), isRefusal(step.Code)
	case *config.If:
		body, refusals := s.steps(step.Body.Rewrite)
		return join(" ", s.condition(step.Condition), literal("{"), join("; ", body...), literal("}")), len(refusals) > 0
	case *config.Break:
		return literal("break"), false
	}
	return join(" ", literal(fmt.Sprintf("%T", step)), s.formatAny(step)), false
}

func (s *side) condition(c config.Condition) value {
	not := flag("!", c.Negate).text
	var test value
	switch c.Test {
	case config.ConditionTruthy:
		test = join("", literal(not), s.text(c.Variable))
	case config.ConditionEqual:
		test = join(" ", s.text(c.Variable), literal(not+"="), s.word(c.Value.Value))
	case config.ConditionRegex:
		test = join(" ", s.text(c.Variable), literal(not+formatRegex(c.Regex)))
	case config.ConditionIsFile, config.ConditionIsDir, config.ConditionPathExists, config.ConditionIsExecutable:
		test = join(" ", literal(not+[]string{"-f", "-d", "-e", "-x"}[c.Test-config.ConditionIsFile]), s.text(c.Value))
	default:
		test = s.formatAny(c)
	}
	return join("", literal("if ("), test, literal(")"))
}

// finalReturn returns the "return" that ends the steps for every request, unless an earlier one does.
func finalReturn(steps []config.RewriteInstruction) *config.Return {
	for _, step := range steps {
		if r, ok := step.(*config.Return); ok {
			return r
		}
		if maySkipSteps(step) {
			return nil
		}
	}
	return nil
}

// maySkipSteps reports whether a request may go on without the later steps.
func maySkipSteps(step config.RewriteInstruction) bool {
	switch step := step.(type) {
	case *config.Break:
		return true
	case *config.Rewrite:
		return step.Flag == config.RewriteLast || step.Flag == config.RewriteBreak
	case *config.If:
		return slices.ContainsFunc(step.Body.Rewrite, maySkipSteps)
	}
	return false
}

// mayRespond reports whether a step may end a request.
func mayRespond(step config.RewriteInstruction) bool {
	switch step := step.(type) {
	case *config.Return:
		return true
	case *config.Rewrite:
		return step.External || step.Flag == config.RewriteRedirect || step.Flag == config.RewritePermanent
	case *config.If:
		return slices.ContainsFunc(step.Body.Rewrite, mayRespond)
	}
	return false
}
