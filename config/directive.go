package config

import "slices"

// Context is a bit set of block types.
type Context uint32

// Block types.
const (
	InMain Context = 1 << iota
	InEvents
	InHTTP
	InUpstream
	InServer
	InServerIf
	InLocation
	InLocationIf
	InLimitExcept
	InStream
	InStreamServer
	InStreamUpstream
	InCluster
)

// Sets of contexts that many directives share.
const (
	inHTTPServer  = InHTTP | InServer
	inHTTPAll     = InHTTP | InServer | InLocation
	inHTTPAllIf   = inHTTPAll | InLocationIf
	inRewrite     = InServer | InServerIf | InLocation | InLocationIf
	inStreamAll   = InStream | InStreamServer
	inEveryServer = inHTTPAll | inStreamAll
)

// contextNames returns the names that the documentation uses for contexts, in bit order.
func contextNames() []string {
	return []string{"main", "events", "http", "upstream", "server", "if in server", "location",
		"if in location", "limit_except", "stream", "stream server", "stream upstream", "cluster"}
}

// argSpec is a bit set of allowed argument counts, plus the argsFlag and argsBlock markers.
type argSpec uint32

const (
	args0 argSpec = 1 << iota
	args1
	args2
	args3
	args4
	argsMore1 argSpec = 1 << 16 // one or more
	argsMore2 argSpec = 1 << 17 // two or more
	argsFlag  argSpec = 1 << 18 // exactly one: on or off
	argsAny   argSpec = 1 << 19
	argsBlock argSpec = 1 << 20 // a block follows
)

func (a argSpec) allows(n int) bool {
	switch {
	case a&argsAny != 0:
		return true
	case a&argsFlag != 0:
		return n == 1
	case a&argsMore1 != 0:
		return n >= 1
	case a&argsMore2 != 0:
		return n >= 2
	}
	return n < 16 && a&(1<<n) != 0
}

// setter applies a directive to the model.
type setter func(s *scope, d *Directive) error

// directiveSpec describes a directive in one or more contexts. A name may have several specs with different contexts.
type directiveSpec struct {
	name       string
	contexts   Context
	args       argSpec
	state      State
	reason     string              // why the directive is ignored or refused; for a supported one, a remark
	nginxDiff  string              // how a supported directive differs from nginx; reported as a Note
	repeatable bool                // may appear more than once in a block
	allowOff   bool                // refused, but "off" is accepted because it matches weir's behavior
	isUsed     func(*builder) bool // refuse only if this returns true, otherwise ignore; nil always refuses
	silent     bool                // ignore without a Note: it configures an unused module, and nginx is silent too
	set        setter
}

// findSpec returns the spec for d in ctx, or the error that nginx would report.
func findSpec(specs map[string][]*directiveSpec, d *Directive, ctx Context) (*directiveSpec, error) {
	list := specs[d.Name]
	if len(list) == 0 {
		return nil, d.Pos.Errorf(`unknown directive "%s"`, d.Name)
	}
	i := slices.IndexFunc(list, func(r *directiveSpec) bool { return r.contexts&ctx != 0 })
	if i < 0 {
		return nil, d.Pos.Errorf(`"%s" directive is not allowed here`, d.Name)
	}
	r := list[i]
	if r.state == Refused {
		return r, nil
	}
	switch block := r.args&argsBlock != 0; {
	case d.Open && !block:
		return nil, d.Pos.Errorf(`directive "%s" is not terminated by ";"`, d.Name)
	case !d.Open && block:
		return nil, d.Pos.Errorf(`directive "%s" has no opening "{"`, d.Name)
	case !r.args.allows(len(d.Args)):
		return nil, d.Pos.Errorf(`invalid number of arguments in "%s" directive`, d.Name)
	}
	return r, nil
}
