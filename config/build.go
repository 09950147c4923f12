package config

import (
	"errors"

	"github.com/weir-lb/weir/internal/ascii"
)

// builder walks the directive tree and fills the model.
type builder struct {
	opts  *Options
	cfg   *Config
	specs map[string][]*directiveSpec

	errorCount      int // excludes refused directives; if nonzero, anything that seems missing may have failed to parse
	refused         []refusedDirective
	lookalikes      map[Pos]*lookalike
	upstreamsByName map[string]*Upstream // keyed by lower-case name; built after all upstreams are parsed

	declarations map[declaration]any
}

// refusedDirective is a directive that is an error if anything uses it. That is known only after the whole
// configuration is parsed.
type refusedDirective struct {
	spec      *directiveSpec
	directive *Directive
}

// scope is the state of the block being walked. Its directives write through the pointers below, which are either
// inherited or belong to the block.
type scope struct {
	*builder
	context  Context
	block    *Directive // nil for main
	parent   *scope     // nil for main
	seen     map[string]bool
	deferred []func() error // run once the block's own settings are complete; builds child blocks

	main           *Main
	http           *HTTP
	settings       *Settings
	serverSettings *ServerSettings
	stream         *StreamSettings
	server         *Server
	location       *Location
	upstream       *Upstream
	cluster        *Cluster
}

// child returns the scope for block d inside s.
func (s *scope) child(d *Directive, in Context) *scope {
	c := *s
	c.context, c.block, c.parent, c.seen, c.deferred = in, d, s, map[string]bool{}, nil
	return &c
}

// firstUse marks key as seen in this block and reports whether it was new.
func (s *scope) firstUse(key string) bool {
	if s.seen[key] {
		return false
	}
	s.seen[key] = true
	return true
}

// appendList appends to the list of a list directive. The first occurrence in a block discards the inherited list
// without modifying it.
func appendList[T any](s *scope, key string, list *[]T, v ...T) {
	if s.firstUse("list " + key) {
		*list = nil
	}
	*list = append(*list, v...)
}

// walk applies a block's simple directives and then builds its child blocks, which inherit them. It continues after
// errors. If ok is true there were none, so anything missing from the block was really omitted.
func (s *scope) walk(list []*Directive) (ok bool) {
	before := s.errorCount
	for _, d := range list {
		s.addError(s.apply(d))
	}
	for _, build := range s.deferred {
		s.addError(build())
	}
	return s.errorCount == before
}

// addError records a configuration error if err is not nil.
func (b *builder) addError(err error) {
	if err != nil {
		b.errorCount++
		b.cfg.appendError(err)
	}
}

func (c *Config) appendError(err error) {
	var e *Error
	if !errors.As(err, &e) {
		e = &Error{Msg: err.Error(), Err: err}
	}
	c.Faults = append(c.Faults, e)
}

// apply applies one directive to the model.
func (s *scope) apply(d *Directive) error {
	r, err := findSpec(s.specs, d, s.context)
	if err != nil {
		return err
	}
	off := len(d.Args) == 1 && ascii.EqualFold(d.Args[0], "off")
	if r.state == Refused && !(off && r.allowOff) {
		s.refused = append(s.refused, refusedDirective{r, d})
		return nil
	}
	if err := s.checkSpec(r, d, off); err != nil || r.set == nil {
		return err
	}
	err = r.set(s, d)
	if s.stream != nil {
		s.cfg.StreamTexts = append(s.cfg.StreamTexts, d.texts...)
	} else {
		s.cfg.Texts = append(s.cfg.Texts, d.texts...)
	}
	return err
}

// reportRefused runs after parsing. It reports an error for each refused directive that would take effect, and a note
// for each unused one.
func (b *builder) reportRefused(main *scope) {
	for _, x := range b.refused {
		if x.spec.isUsed != nil && (b.cfg.HTTP == nil || !x.spec.isUsed(b)) {
			main.addNote(x.directive, x.directive.Name, Ignored, "nothing here uses it")
			continue
		}
		b.cfg.appendError(x.directive.Pos.Errorf("\"%s\" directive is not supported by weir: %s", x.directive.Name, x.spec.reason))
	}
}

// checkSpec performs the checks that need only the spec: it rejects duplicates and invalid flags, and adds a note if
// the directive is ignored or differs from nginx.
func (s *scope) checkSpec(r *directiveSpec, d *Directive, off bool) error {
	if !s.firstUse(d.Name) && !r.repeatable {
		return directiveError(d, "is duplicate")
	}
	if r.args&argsFlag != 0 {
		if _, err := parseOnOff(d); err != nil {
			return err
		}
	}
	switch {
	case off || r.silent:
	case r.state == Ignored:
		s.addNote(d, d.Name, Ignored, r.reason)
	case r.nginxDiff != "":
		s.addNote(d, d.Name, Supported, r.nginxDiff)
	}
	return nil
}

// addNote records that what, a directive or parameter, has no effect or behaves differently from nginx.
func (s *scope) addNote(d *Directive, what string, state State, reason string) {
	msg := "\"" + what + "\" "
	if state == Supported {
		msg += "differs from nginx: " + reason
	} else {
		msg += "has no effect: " + reason
	}
	s.cfg.Notes = append(s.cfg.Notes, Note{Pos: d.Pos, Directive: what, State: state, Msg: msg})
}

// warn records a warning at the given position.
func (s *scope) warn(at Pos, msg, hint string) {
	s.cfg.Warnings = append(s.cfg.Warnings, Warning{Pos: at, Msg: msg, Hint: hint})
}

// indexSpecs returns all directive specs by name.
func indexSpecs() map[string][]*directiveSpec {
	index := map[string][]*directiveSpec{}
	for _, table := range [][]directiveSpec{
		keyvalDirectives(),
		mainDirectives(), httpDirectives(), http2Directives(), requestDirectives(), contentDirectives(), apiDirectives(), autoindexDirectives(), filterDirectives(), limitDirectives(), tlsDirectives(), proxyDirectives(), cacheDirectives(), grpcDirectives(), tunnelDirectives(), upstreamDirectives(), healthCheckDirectives(),
		authDirectives(),
		http3Directives(), sslCommandDirectives(), ocspDirectives(), streamDirectives(), clusterDirectives(), unsupportedDirectives(),
		subrequestDirectives(),
	} {
		for i := range table {
			r := &table[i]
			index[r.name] = append(index[r.name], r)
		}
	}
	return index
}
