package config

import (
	"errors"
	"maps"
	"slices"

	"github.com/weir-lb/weir/internal/ascii"
)

// builder walks the parsed directive tree and builds a Config from it.
type builder struct {
	opts        *Options
	cfg         *Config
	specsByName map[string][]*directiveSpec

	errorCount        int // errors so far, excluding unsupported directives; if nonzero, an undefined name may be due to an earlier error
	refusedDirectives []refusedDirective
	lookalikeChars    map[Pos]*lookalikeChar
	upstreamsByName   map[string]*Upstream // keyed by lower-case name; built after all upstreams are parsed
	locations         []*Location          // the result of allLocations
	spareSettings     *Settings            // see copySettings
	spareScopes       []*blockScope        // see release

	excessInheritedCost int64 // see chargeInheritedSettings
	portsInRanges       int   // ports in all listen ranges so far

	declarations map[declarationKey]any
	acme         acmeBuildState
	oidc         oidcBuildState
}

// refusedDirective is an unsupported directive that becomes an error if the configuration uses its feature. Whether it
// does is known only after the whole configuration is parsed.
type refusedDirective struct {
	spec      *directiveSpec
	directive *Directive
}

// blockScope is the state of the configuration block being parsed. Its directives write through the pointer fields,
// which point to the block's own settings or to inherited ones.
type blockScope struct {
	*builder
	blockType            Context
	blockDirective       *Directive  // directive that opened the block; nil in the main context
	parent               *blockScope // enclosing scope; nil in the main context
	seenDirectives       map[string]bool
	inheritedCost        int            // cost of the directives of this and the enclosing blocks that every location compiles again
	afterDirectivesFuncs []func() error // run after the block's own directives are applied, for example to build child blocks

	mainConfig         *Main
	httpBlock          *HTTP
	settings           *Settings
	protocols          *ProtocolSettings
	inheritedProtocols ProtocolSettings // those of the enclosing block; zero in http and stream
	serverSettings     *ServerSettings
	streamSettings     *StreamSettings
	server             *Server
	location           *Location
	upstream           *Upstream
	cluster            *Cluster
	cgiSettingsByKind  [NumUpstreamKinds]*ProxySettings // FastCGI, uwsgi and SCGI settings; cgiSettings copies them on first write
}

// childScope returns the scope for block d inside s.
func (s *blockScope) childScope(d *Directive, in Context) *blockScope {
	c := s.takeSpareScope()
	seen := c.seenDirectives
	funcs := c.afterDirectivesFuncs
	*c = *s
	c.blockType = in
	c.blockDirective = d
	c.parent = s
	c.seenDirectives = seen
	c.afterDirectivesFuncs = funcs
	return c
}

// takeSpareScope returns a scope that has seen no directives.
func (b *builder) takeSpareScope() *blockScope {
	n := len(b.spareScopes)
	if n == 0 {
		return &blockScope{seenDirectives: map[string]bool{}}
	}
	s := b.spareScopes[n-1]
	b.spareScopes = b.spareScopes[:n-1]
	clear(s.seenDirectives)
	s.afterDirectivesFuncs = s.afterDirectivesFuncs[:0]
	return s
}

// release lets childScope reuse s once its block is built, which saves a sixth of the allocations of a reload.
func (s *blockScope) release() {
	const maxSeenDirectives = 64 // a larger map would take long to clear for every later block
	if len(s.seenDirectives) <= maxSeenDirectives {
		s.spareScopes = append(s.spareScopes, s)
	}
}

// markDirectiveSeen records that key, usually a directive name, occurs in this block, and reports whether this is its first
// occurrence.
func (s *blockScope) markDirectiveSeen(key string) bool {
	if s.seenDirectives[key] {
		return false
	}
	s.seenDirectives[key] = true
	return true
}

// appendOverridingInherited appends to the list of a list directive. The first occurrence in a block discards the inherited list
// without modifying it.
func appendOverridingInherited[T any](s *blockScope, key string, list *[]T, v ...T) {
	if s.markDirectiveSeen("list " + key) {
		*list = nil
	}
	*list = append(*list, v...)
}

// applyBlock applies a block's simple directives and then builds its child blocks, which inherit them. It continues
// after errors, and reports whether there were none. After an error, a setting may be unset because its directive
// failed, not because it is missing.
func (s *blockScope) applyBlock(list []*Directive) (ok bool) {
	before := s.errorCount
	for _, d := range list {
		if len(s.cfg.Errors) > maxErrors {
			break
		}
		s.addError(s.applyDirective(d))
	}
	for _, build := range s.afterDirectivesFuncs {
		s.addError(build())
	}
	return s.errorCount == before
}

// applyBlockWithOwnSpecs applies the block of d, whose directives exist nowhere else. It stops at the first error.
func (s *blockScope) applyBlockWithOwnSpecs(d *Directive, specs map[string]directiveSpec) error {
	block := s.childScope(d, s.blockType)
	for _, line := range d.Block {
		spec, known := specs[line.Name]
		switch {
		case !known:
			return unknownDirective(line, slices.Sorted(maps.Keys(specs))...)
		case line.Open:
			return line.Pos.Errorf(`unexpected "{"`)
		case !spec.allowedArgs.allows(len(line.Args)):
			return argCountError(line)
		}
		err := block.checkDirectiveAgainstSpec(&spec, line, false)
		if err == nil {
			err = spec.apply(block, line)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addError records a configuration error if err is not nil.
func (b *builder) addError(err error) {
	if err != nil {
		b.errorCount++
		b.cfg.appendError(err)
	}
}

// maxErrors is the number of errors at which loading stops.
const maxErrors = 1000

func (c *Config) appendError(err error) {
	if len(c.Errors) > maxErrors {
		return
	}
	if len(c.Errors) == maxErrors {
		err = &Error{Msg: "too many errors", File: c.File}
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		e = &Error{Msg: err.Error(), Err: err}
	}
	c.Errors = append(c.Errors, e)
}

// applyDirective validates one directive and stores its arguments in the Config being built.
func (s *blockScope) applyDirective(d *Directive) error {
	r, err := findSpec(s.specsByName, d, s.blockType)
	if err != nil {
		return err
	}
	d.spec = r
	off := len(d.Args) == 1 && ascii.EqualFold(d.Args[0], "off")
	if r.supportLevel == Refused && !(off && r.acceptedIfOff) {
		s.refusedDirectives = append(s.refusedDirectives, refusedDirective{r, d})
		return nil
	}
	if err := s.checkDirectiveAgainstSpec(r, d, off); err != nil || r.apply == nil {
		return err
	}
	if v := s.opts.sharedConfigLoader; v != nil {
		v.currentDirective = d
	}
	if r.allowedContexts&inHTTPServerLocation == inHTTPServerLocation && !r.compiledOnce {
		s.inheritedCost += d.cost()
	}
	err = r.apply(s, d)
	if s.streamSettings != nil {
		s.cfg.StreamTexts = append(s.cfg.StreamTexts, d.argsWithVars...)
	} else {
		s.cfg.Texts = append(s.cfg.Texts, d.argsWithVars...)
	}
	return err
}

// reportRefusedDirectives runs after parsing. It reports an error for each refused directive that would take effect, and a note
// for each unused one.
func (b *builder) reportRefusedDirectives() {
	isUnused := map[*directiveSpec]bool{} // the answer takes a walk over all servers, each of which may repeat the directive
	for _, x := range b.refusedDirectives {
		if _, known := isUnused[x.spec]; !known {
			isUnused[x.spec] = x.spec.rejectOnlyIf != nil && (b.cfg.HTTP == nil || !x.spec.rejectOnlyIf(b))
		}
		if isUnused[x.spec] {
			b.addCompatibilityNote(x.directive, x.directive.Name, NotImplemented, "it is not supported, but nothing in this configuration uses it")
			continue
		}
		b.cfg.appendError(unsupportedError(x.directive, x.spec.supportNote))
	}
}

// checkDirectiveAgainstSpec performs the checks that need only the spec: it rejects duplicates and invalid flags, and adds a note if
// the directive is ignored or differs from nginx.
func (s *blockScope) checkDirectiveAgainstSpec(r *directiveSpec, d *Directive, off bool) error {
	if !s.markDirectiveSeen(d.Name) && !r.repeatable {
		return directiveError(d, "is duplicate")
	}
	if r.allowedArgs&argsFlag != 0 {
		if _, err := parseOnOff(d); err != nil {
			return err
		}
	}
	switch {
	case off || r.suppressNoEffectNote:
	case r.supportLevel != Supported:
		s.addCompatibilityNote(d, d.Name, r.supportLevel, r.supportNote)
	case r.nginxDifference != "":
		s.addCompatibilityNote(d, d.Name, Supported, r.nginxDifference)
	}
	return nil
}

// addCompatibilityNote records that what, a directive or parameter, has no effect or behaves differently from nginx.
func (b *builder) addCompatibilityNote(d *Directive, what string, state SupportLevel, reason string) {
	verb := `" has no effect: `
	if state == Supported {
		verb = `" differs from nginx: `
	}
	b.cfg.Notes = append(b.cfg.Notes, Note{Pos: d.Pos, Directive: what, State: state, Msg: `"` + what + verb + reason})
}

// addAdviceNote records a note about how a supported directive is used.
func (b *builder) addAdviceNote(at Pos, what, msg string) {
	b.cfg.Notes = append(b.cfg.Notes, Note{Pos: at, Directive: what, State: Supported, Msg: msg})
}

// warn records a warning at the given position.
func (b *builder) warn(at Pos, msg, hint string) {
	b.cfg.Warnings = append(b.cfg.Warnings, Warning{Pos: at, Msg: msg, Hint: hint})
}

// declarationKey identifies a named object declared in the http or stream block. Looking objects up by this key keeps
// load time linear.
type declarationKey struct {
	httpOrStreamBlock *HTTP
	kind, name        string
}

// recordDeclaration registers v by kind and name in the given http or stream block, for findDeclared. The first
// declaration of a name wins.
func recordDeclaration[T any](b *builder, in *HTTP, kind, name string, v *T) {
	if key := (declarationKey{in, kind, name}); b.declarations[key] == nil {
		b.declarations[key] = v
	}
}

// findDeclared returns the first object declared under name, or nil.
func findDeclared[T any](b *builder, in *HTTP, kind, name string) *T {
	v, _ := b.declarations[declarationKey{in, kind, name}].(*T)
	return v
}
