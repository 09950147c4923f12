package config

import (
	"errors"

	"github.com/weir-lb/weir/config/ascii"
)

// builder walks the tree of directives and fills the model.
type builder struct {
	opts *Options
	cfg  *Config
	rows map[string][]*row

	unread  int // directives at fault but for refused ones: what seems to be missing may be in them
	refused []refusal
	strays  map[Pos]*stray
	groups  map[string]*Upstream // by name in lower case, when all have been read

	declarations map[declaration]any
}

// refusal is a directive that is refused if anything uses it, which only the
// whole configuration shows.
type refusal struct {
	row *row
	at  *Directive
}

// scope is one block while it is walked. The targets that its directives write
// to are inherited pointers or those of the block itself.
type scope struct {
	*builder
	in     Context
	block  *Directive // nil for main
	parent *scope     // nil for main
	seen   map[string]bool
	after  []func() error // child blocks, built when the block's own settings are complete

	main     *Main
	http     *HTTP
	settings *Settings
	shared   *ServerSettings
	stream   *StreamSettings
	server   *Server
	location *Location
	upstream *Upstream
	cluster  *Cluster
}

// child gives the scope of the block d inside s.
func (s *scope) child(d *Directive, in Context) *scope {
	c := *s
	c.in, c.block, c.parent, c.seen, c.after = in, d, s, map[string]bool{}, nil
	return &c
}

// first reports whether key has not been asked about in this block before.
func (s *scope) first(key string) bool {
	if s.seen[key] {
		return false
	}
	s.seen[key] = true
	return true
}

// add appends to a list directive's list. The inherited list is dropped, not
// changed, at the first appearance in a block.
func add[T any](s *scope, key string, list *[]T, v ...T) {
	if s.first("list " + key) {
		*list = nil
	}
	*list = append(*list, v...)
}

// walk applies the directives of a block: first those whose value child blocks
// inherit, then the child blocks. It goes on after a fault; whole tells that there
// was none, so that what is missing in the block was not written.
func (s *scope) walk(list []*Directive) (whole bool) {
	before := s.unread
	for _, d := range list {
		s.fault(s.apply(d))
	}
	for _, build := range s.after {
		s.fault(build())
	}
	return s.unread == before
}

// fault records what is wrong with the configuration, if err is not nil.
func (b *builder) fault(err error) {
	if err != nil {
		b.unread++
		b.cfg.addFault(err)
	}
}

func (c *Config) addFault(err error) {
	var e *Error
	if !errors.As(err, &e) {
		e = &Error{Msg: err.Error(), Err: err}
	}
	c.Faults = append(c.Faults, e)
}

// apply puts one directive into the model.
func (s *scope) apply(d *Directive) error {
	r, err := findRow(s.rows, d, s.in)
	if err != nil {
		return err
	}
	off := len(d.Args) == 1 && ascii.EqualFold(d.Args[0], "off")
	if r.state == Refused && !(off && r.offOK) {
		s.refused = append(s.refused, refusal{r, d})
		return nil
	}
	if err := s.checkRow(r, d, off); err != nil || r.set == nil {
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

// refuse settles, when everything has been read, which of the refused directives
// have an effect.
func (b *builder) refuse(main *scope) {
	for _, x := range b.refused {
		if x.row.used != nil && (b.cfg.HTTP == nil || !x.row.used(b)) {
			main.note(x.at, x.at.Name, Meaningless, "nothing here uses it")
			continue
		}
		b.cfg.addFault(x.at.Pos.Errorf("\"%s\" directive is not supported by weir: %s", x.at.Name, x.row.why))
	}
}

// checkRow applies what the row alone decides: whether the directive is
// duplicate, or to be noted as without effect.
func (s *scope) checkRow(r *row, d *Directive, off bool) error {
	if !s.first(d.Name) && !r.many {
		return fail(d, "is duplicate")
	}
	if r.args&argsFlag != 0 {
		if _, err := onOff(d); err != nil {
			return err
		}
	}
	switch {
	case off || r.idle:
	case r.state == Meaningless:
		s.note(d, d.Name, Meaningless, r.why)
	case r.differs != "":
		s.note(d, d.Name, Supported, r.differs)
	}
	return nil
}

// note records that what, a directive or a parameter of one, has no effect, or
// another one than in nginx.
func (s *scope) note(d *Directive, what string, state State, why string) {
	msg := "\"" + what + "\" "
	if state == Supported {
		msg += "differs from nginx: " + why
	} else {
		msg += "has no effect: " + why
	}
	s.cfg.Notes = append(s.cfg.Notes, Note{Pos: d.Pos, Directive: what, State: state, Msg: msg})
}

// warn records a warning at d.
func (s *scope) warn(at Pos, msg, hint string) {
	s.cfg.Warnings = append(s.cfg.Warnings, Warning{Pos: at, Msg: msg, Hint: hint})
}

// rowIndex gives the rows by name.
func rowIndex() map[string][]*row {
	index := map[string][]*row{}
	for _, table := range [][]row{
		keyvalRows(),
		mainRows(), httpRows(), http2Rows(), requestRows(), contentRows(), apiRows(), listingRows(), filterRows(), limitRows(), tlsRows(), proxyRows(), cacheRows(), grpcRows(), tunnelRows(), upstreamRows(), healthRows(),
		authRows(),
		http3Rows(), sslCommandRows(), ocspRows(), streamRows(), clusterRows(), otherRows(),
		subrequestRows(),
	} {
		for i := range table {
			r := &table[i]
			index[r.name] = append(index[r.name], r)
		}
	}
	return index
}
