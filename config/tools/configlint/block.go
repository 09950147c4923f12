package configlint

import (
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// block is an http, stream, server, location, "if" or "limit_except" block. The first three are represented as a location without a pattern.
type block struct {
	*config.Location
	scope     *scope
	parent    *block         // nil for http and stream
	server    *config.Server // nil for http and stream
	locations []*block
	addresses *addressRules
	condition *config.Condition // of an "if" block

	returns  *config.Return    // the first "return" outside "if"
	rewrites bool              // it may change the path
	tested   map[string]bool   // the variables that an "if" compares
	values   map[string]string // what "set" assigns to a variable, or its own name if there are several values
}

func listBlocks(cfg *config.Config) (list []*block) {
	summarize := oncePerList(summarizeAddressRules)
	var add func(*config.Location, *block, *config.Server) *block
	add = func(l *config.Location, parent *block, server *config.Server) *block {
		b := &block{Location: l, scope: &scope{pos: l.Pos}, parent: parent, server: server}
		if parent != nil {
			b.scope.outer = parent.scope
		}
		b.addresses = summarize(l.AccessRules)
		b.summarizeRewritePhase(l.Rewrite, false)
		list = append(list, b)
		for _, step := range l.Rewrite {
			if i, ok := step.(*config.If); ok {
				add(i.Body, b, server).condition = &i.Condition
			}
		}
		if l.LimitExcept != nil {
			add(l.LimitExcept.Body, b, server)
		}
		for _, nested := range l.Locations {
			b.locations = append(b.locations, add(nested, b, server))
		}
		return b
	}
	for _, h := range cfg.HTTPAndStreamBlocks() {
		top := add(&config.Location{Pos: h.Pos, Settings: &h.Settings, ProtocolSettings: h.ProtocolSettings}, nil, nil)
		for _, s := range h.Servers {
			add(&config.Location{
				Pos:              s.Pos,
				Settings:         s.Settings,
				ProtocolSettings: s.ProtocolSettings,
				Locations:        s.Locations,
				Rewrite:          s.Rewrite,
			}, top, s)
		}
	}
	return list
}

// listID is equal for a list and for those that inherit it unchanged.
type listID[T any] struct {
	first  *T
	length int
}

func idOf[T any](list []T) listID[T] {
	if len(list) == 0 {
		return listID[T]{}
	}
	return listID[T]{first: &list[0], length: len(list)}
}

// oncePerList memoizes f, since thousands of blocks may inherit one long list.
func oncePerList[T, R any](f func([]T) R) func([]T) R {
	results := map[listID[T]]R{}
	return func(list []T) R {
		result, ok := results[idOf(list)]
		if !ok {
			result = f(list)
			results[idOf(list)] = result
		}
		return result
	}
}

func (b *block) summarizeRewritePhase(steps []config.RewriteInstruction, isConditional bool) {
	for _, step := range steps {
		switch step := step.(type) {
		case *config.Return:
			if b.returns == nil && !isConditional {
				b.returns = step
			}
		case *config.Rewrite:
			b.rewrites = true
		case *config.If:
			b.recordTest(step.Condition)
			b.summarizeRewritePhase(step.Body.Rewrite, true)
		case *config.Set:
			b.recordValue(step, isConditional)
		}
	}
}

func (b *block) recordTest(c config.Condition) {
	if b.tested == nil {
		b.tested = map[string]bool{}
	}
	if c.Test == config.ConditionRegex || c.Value.Value != "" {
		b.tested[variableName(c.Variable.Value)] = true
	}
}

func (b *block) recordValue(set *config.Set, isConditional bool) {
	if b.values == nil {
		b.values = map[string]string{}
	}
	name := "$" + ascii.ToLower(set.Name)
	_, isRepeated := b.values[name]
	b.values[name] = set.Value.Value
	if isConditional || isRepeated || set.Escape {
		b.values[name] = name
	}
}

// variableName returns a match of config.VariableReference in the form "$name".
func variableName(reference string) string {
	return "$" + config.VariableName(reference)
}

// expand replaces the variables in text to which the block or its server assigns one value.
func (b *block) expand(text string) string {
	return config.VariableReference.ReplaceAllStringFunc(text, func(reference string) string {
		for _, in := range []*block{b, b.serverBlock()} {
			if value, ok := in.values[variableName(reference)]; ok {
				return value
			}
		}
		return reference
	})
}

func (b *block) isServer() bool { return b.parent != nil && b.parent.parent == nil }

// serverBlock returns the enclosing server, or b itself if there is none.
func (b *block) serverBlock() *block {
	for b.parent != nil && !b.isServer() {
		b = b.parent
	}
	return b
}

func (b *block) isPrefix() bool {
	return b.Pattern != "" && (b.Kind == config.MatchPrefix || b.Kind == config.MatchPrefixSkipRegex)
}

func (b *block) isRegex() bool {
	return b.Kind == config.MatchRegex || b.Kind == config.MatchRegexNoCase
}

func (b *block) regex() config.Regex {
	return config.Regex{Pattern: b.Pattern, NoCase: b.Kind == config.MatchRegexNoCase}
}

// isInternal reports whether requests reach the block only through another location.
func (b *block) isInternal() bool { return b.Internal || b.Kind == config.MatchNamed }

// getsRequests is false for the blocks whose settings only serve as defaults.
func (b *block) getsRequests() bool {
	if b.isServer() {
		return !slices.ContainsFunc(b.locations, func(l *block) bool { return l.isPrefix() && l.Pattern == "/" })
	}
	return b.parent != nil && b.Kind != config.MatchIfBlock
}

// ownProxy returns the block's proxy_pass or similar directive, unless it is inherited.
func (b *block) ownProxy() *config.ProxyPass {
	if b.parent == nil || b.Proxy == b.parent.Proxy {
		return nil
	}
	return b.Proxy
}

// title returns the start of a location block, with the given pattern.
func (b *block) title(pattern string) string {
	if b.Kind == config.MatchPrefix {
		return `"location ` + word(pattern) + `"`
	}
	return `"location ` + b.Kind.String() + " " + word(pattern) + `"`
}

// directive is a directive as it is written.
type directive struct {
	*config.Directive
	scope    *scope
	parent   *directive
	context  string                         // as in config.DirectiveSupport
	children map[string][]*config.Directive // by name
}

func listDirectives(tree []*config.Directive) (list []*directive) {
	var add func(d *directive, innerContext string)
	add = func(d *directive, innerContext string) {
		list = append(list, d)
		if innerContext == "" {
			return
		}
		d.children = map[string][]*config.Directive{}
		for _, child := range d.Block {
			d.children[child.Name] = append(d.children[child.Name], child)
			inner := &directive{Directive: child, scope: &scope{pos: child.Pos, outer: d.scope}, parent: d, context: innerContext}
			add(inner, inner.innerContext())
		}
	}
	add(&directive{Directive: &config.Directive{Block: tree}}, "main")
	return list[1:]
}

// innerContext returns the context that d opens, or "" if it has no block or one with its own syntax, as "map" does.
func (d *directive) innerContext() string {
	switch {
	case !d.Open:
	case d.Name == "if":
		return "if in " + d.context
	case d.context == "stream" && (d.Name == "server" || d.Name == "upstream"):
		return "stream " + d.Name
	case slices.Contains([]string{"events", "http", "stream", "upstream", "server", "location", "limit_except"}, d.Name):
		return d.Name
	}
	return ""
}

// enclosingWith returns the innermost block around d that has a directive of the given name, or nil.
func (d *directive) enclosingWith(name string) *directive {
	outer := d.parent
	for outer != nil && outer.children[name] == nil {
		outer = outer.parent
	}
	return outer
}
