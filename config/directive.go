package config

import (
	"slices"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/suggest"
)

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
	InBGP
)

// Sets of contexts that many directives share.
const (
	inHTTPServer           = InHTTP | InServer
	inHTTPServerLocation   = InHTTP | InServer | InLocation
	inHTTPServerLocationIf = inHTTPServerLocation | InLocationIf
	inRewriteContexts      = InServer | InServerIf | InLocation | InLocationIf
	inStreamAndServer      = InStream | InStreamServer
)

// names returns the names that the documentation uses for the contexts in c.
func (c Context) names() (list []string) {
	for i, name := range []string{"main", "events", "http", "upstream", "server", "if in server", "location",
		"if in location", "limit_except", "stream", "stream server", "stream upstream", "cluster", "bgp"} {
		if c&(1<<i) != 0 {
			list = append(list, name)
		}
	}
	return list
}

// argSpec is a bit set of allowed argument counts, plus the argsFlag and argsBlock markers.
type argSpec uint32

const (
	args0 argSpec = 1 << iota
	args1
	args2
	args3
	args4
	args1OrMore argSpec = 1 << 16
	args2OrMore argSpec = 1 << 17
	argsFlag    argSpec = 1 << 18 // exactly one: on or off
	argsAny     argSpec = 1 << 19
	argsBlock   argSpec = 1 << 20 // a block follows
)

func (a argSpec) allows(n int) bool {
	switch {
	case a&argsAny != 0:
		return true
	case a&argsFlag != 0:
		return n == 1
	case a&args1OrMore != 0:
		return n >= 1
	case a&args2OrMore != 0:
		return n >= 2
	}
	return n < 16 && a&(1<<n) != 0
}

// directiveSetter parses a directive's arguments into the Config being built.
type directiveSetter func(s *blockScope, d *Directive) error

// directiveSpec describes a directive in one or more contexts. A name may have several specs with different contexts.
type directiveSpec struct {
	name                 string
	allowedContexts      Context
	allowedArgs          argSpec
	supportLevel         SupportLevel
	supportNote          string              // why the directive is ignored or unsupported; if it is supported, a remark for the docs
	nginxDifference      string              // how a supported directive differs from nginx; reported as a Note
	repeatable           bool                // may appear more than once in a block
	acceptedIfOff        bool                // the directive is rejected unless its argument is "off", which matches weir's behavior
	rejectOnlyIf         func(*builder) bool // for an unsupported directive: it is an error if this returns true, and otherwise ignored
	suppressNoEffectNote bool                // emit no Note that the directive has no effect
	compiledOnce         bool                // the locations that inherit the directive share its compiled form
	secret               secretFinder        // marks the arguments that no output may show
	secretsInBlock       secretFinders       // the same for the directives in its block, if they have no spec in allSpecs
	apply                directiveSetter
}

// findSpec returns the spec for d in ctx, or the error that nginx would report.
func findSpec(specs map[string][]*directiveSpec, d *Directive, ctx Context) (*directiveSpec, error) {
	inContext := func(r *directiveSpec) bool { return r.allowedContexts&ctx != 0 }
	list := specs[d.Name]
	if len(list) == 0 {
		if reason := missingModuleReason(d.Name); reason != "" {
			return nil, unsupportedError(d, reason)
		}
		allowed := []string{"include"} // include has no spec because the parser handles it
		for name, list := range specs {
			if slices.ContainsFunc(list, inContext) {
				allowed = append(allowed, name)
			}
		}
		return nil, unknownDirective(d, allowed...)
	}
	i := slices.IndexFunc(list, inContext)
	if i < 0 {
		return nil, d.Pos.Errorf(`"%s" directive is not allowed here`, d.Name)
	}
	r := list[i]
	if r.supportLevel == Refused {
		return r, nil
	}
	switch block := r.allowedArgs&argsBlock != 0; {
	case d.Open && !block:
		return nil, d.Pos.Errorf(`directive "%s" is not terminated by ";"`, d.Name)
	case !d.Open && block:
		return nil, d.Pos.Errorf(`directive "%s" has no opening "{"`, d.Name)
	case !r.allowedArgs.allows(len(d.Args)):
		return nil, argCountError(d)
	}
	return r, nil
}

// unknownDirective returns nginx's error for d, with a hint if one of the allowed names is similar.
func unknownDirective(d *Directive, allowed ...string) error {
	err := d.Pos.Errorf(`unknown directive "%s"`, d.Name)
	if name := suggest.Closest(d.Name, allowed); name != "" {
		err.Hint = `did you mean "` + name + `"?`
	}
	return err
}

// httpDirectiveSpec returns the spec of a directive that is allowed once in each http, server and location block.
func httpDirectiveSpec(name string, a argSpec, set directiveSetter) directiveSpec {
	return directiveSpec{name: name, allowedContexts: inHTTPServerLocation, allowedArgs: a, apply: set}
}

// repeatableHTTPSpec is like httpDirectiveSpec, for a directive that may be repeated.
func repeatableHTTPSpec(name string, a argSpec, set directiveSetter) directiveSpec {
	return directiveSpec{name: name, allowedContexts: inHTTPServerLocation, allowedArgs: a, repeatable: true, apply: set}
}

// ignoredBecause returns r marked as Ignored. Its setter still validates the arguments.
func (r directiveSpec) ignoredBecause(reason string) directiveSpec {
	r.supportLevel = Ignored
	r.supportNote = reason
	return r
}

// specsForNames returns one copy of the spec r for each directive name in the space-separated list.
func specsForNames(r directiveSpec, names string) []directiveSpec {
	list := make([]directiveSpec, 0, 8)
	for _, n := range ascii.Fields(names) {
		r.name = n
		list = append(list, r)
	}
	return list
}

// allSpecs returns the specs of all directives. A new feature adds its table here.
func allSpecs() []directiveSpec {
	http := slices.Concat(
		mainDirectives(), serverDirectives(), locationDirectives(), requestDirectives(), logDirectives(), resolverDirectives(),
		tlsDirectives(), ocspDirectives(), sslCommandDirectives(), acmeDirectives(), http2Directives(), http3Directives(),
		rewriteDirectives(), mapDirectives(), geoDirectives(), geoIPDirectives(), splitClientsDirectives(), keyvalDirectives(), browserDirectives(),
		stickyUpstreamDirectives(),
		realIPDirectives(), accessDirectives(), authDirectives(), limitDirectives(), subrequestDirectives(),
		staticDirectives(), autoindexDirectives(), mp4Directives(), errorPageDirectives(), filterDirectives(), userIDDirectives(),
		proxyDirectives(), grpcDirectives(), tunnelDirectives(), cgiDirectives(),
		upstreamDirectives(), stickyDirectives(), healthCheckDirectives(), apiDirectives(), administrationDirectives(), otelDirectives(),
		ignoredDirectives(), notImplementedDirectives(), refusedDirectives(),
	)
	return slices.Concat(http, streamDirectives(http), clusterDirectives(), bgpDirectives(), sharedConfigDirectives(), programDirectives())
}

// indexSpecs returns all directive specs by name.
func indexSpecs() map[string][]*directiveSpec {
	all := allSpecs()
	index := make(map[string][]*directiveSpec, len(all))
	for i := range all {
		r := &all[i]
		index[r.name] = append(index[r.name], r)
	}
	return index
}
