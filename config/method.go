package config

import "strings"

// MethodKind is a balancing method.
type MethodKind uint8

// The balancing methods. Package upstream implements each in its own file and constructs it in newMethod.
const (
	RoundRobin MethodKind = iota
	LeastConn
	IPHash
	Hash
	Random
	LeastTime
)

// methodSpec describes the syntax and capabilities of a balancing method.
type methodSpec struct {
	name            string // directive name; round robin has no directive
	args            argSpec
	allowsBackup    bool
	allowsSlowStart bool
	parse           func(*Method, *scope, *Directive) error
}

// methodSpecs returns the specs indexed by MethodKind.
func methodSpecs() []methodSpec {
	return []methodSpec{
		RoundRobin: {"round robin", 0, true, true, nil},
		LeastConn:  {"least_conn", args0, true, true, (*Method).parseNoArgs},
		IPHash:     {"ip_hash", args0, false, false, (*Method).parseNoArgs},
		Hash:       {"hash", args1 | args2, false, false, (*Method).parseHash},
		Random:     {"random", args0 | args1 | args2, false, false, (*Method).parseRandom},
		LeastTime:  {"least_time", args1 | args2, true, true, (*Method).parseLeastTime},
	}
}

// Method is a balancing method with its arguments.
type Method struct {
	Pos        Pos // zero for the default method
	Kind       MethodKind
	Key        Text     // Hash
	Consistent bool     // Hash
	Two        bool     // Random: pick the better of two
	Time       TimeKind // LeastTime, and Random with least_time=; TimeNone means least_conn there
	Inflight   bool     // LeastTime: count unfinished requests
}

// TimeKind is what least_time measures.
type TimeKind uint8

// Values of the least_time argument. In stream, first_byte maps to TimeHeader.
const (
	TimeNone TimeKind = iota
	TimeHeader
	TimeLastByte
	TimeConnect // stream only
)

// AllowsBackup reports whether the method supports backup servers.
func (m *Method) AllowsBackup() bool { return methodSpecs()[m.Kind].allowsBackup }

// AllowsSlowStart reports whether the method supports slow_start.
func (m *Method) AllowsSlowStart() bool { return methodSpecs()[m.Kind].allowsSlowStart }

// rejectsParam reports whether the method does not support the server parameter p. This applies only to server lines
// that follow the method's directive.
func (m *Method) rejectsParam(p string) bool {
	return p == "backup" && !m.AllowsBackup() || strings.HasPrefix(p, "slow_start=") && !m.AllowsSlowStart()
}

// String returns the name used in the configuration.
func (k MethodKind) String() string { return methodSpecs()[k].name }

// Description returns the method's name with "consistent" or "two", but without the hash key or the time metric.
func (m *Method) Description() string {
	switch {
	case m.Consistent:
		return m.Kind.String() + " consistent"
	case m.Two:
		return m.Kind.String() + " two"
	}
	return m.Kind.String()
}

func methodDirectives() (specs []directiveSpec) {
	for kind, m := range methodSpecs() {
		if m.parse != nil {
			specs = append(specs, directiveSpec{name: m.name, contexts: InUpstream, args: m.args, repeatable: true, set: setMethod(MethodKind(kind), m.parse)})
		}
	}
	return specs
}

// setMethod returns the setter of a balancing method. The last method in a block wins, with a warning.
func setMethod(kind MethodKind, parse func(*Method, *scope, *Directive) error) setter {
	return func(s *scope, d *Directive) error {
		m := Method{Pos: d.Pos, Kind: kind}
		if err := parse(&m, s, d); err != nil {
			return err
		}
		switch sticky := &s.upstream.Sticky; {
		case !sticky.Pos.IsZero(): // as in nginx
			s.warn(d.Pos, "load balancing method redefined", `"sticky" is not in force: write it after the method`)
			*sticky = Sticky{}
		case !s.upstream.Method.Pos.IsZero():
			s.warn(d.Pos, "load balancing method redefined", "")
		}
		s.upstream.Method = m
		return nil
	}
}

func (m *Method) parseNoArgs(*scope, *Directive) error { return nil }

func (m *Method) parseHash(_ *scope, d *Directive) error {
	m.Key = d.text(0)
	if len(d.Args) == 2 {
		if d.Args[1] != "consistent" {
			return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[1])
		}
		m.Consistent = true
	}
	return nil
}

func (m *Method) parseRandom(s *scope, d *Directive) error {
	if len(d.Args) == 0 {
		return nil
	}
	if d.Args[0] != "two" {
		return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[0])
	}
	m.Two = true
	if len(d.Args) == 1 || d.Args[1] == "least_conn" {
		return nil
	}
	what, ok := strings.CutPrefix(d.Args[1], "least_time=")
	if !ok || !m.parseTimeKind(s, what) {
		return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[1])
	}
	return nil
}

func (m *Method) parseLeastTime(s *scope, d *Directive) error {
	if !m.parseTimeKind(s, d.Args[0]) {
		return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[0])
	}
	if len(d.Args) == 2 {
		if d.Args[1] != "inflight" {
			return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[1])
		}
		m.Inflight = true
	}
	return nil
}

func (m *Method) parseTimeKind(s *scope, what string) (ok bool) {
	words := []keyword[TimeKind]{{"header", TimeHeader}, {"last_byte", TimeLastByte}}
	if s.upstream.Stream {
		words = []keyword[TimeKind]{{"connect", TimeConnect}, {"first_byte", TimeHeader}, {"last_byte", TimeLastByte}}
	}
	m.Time, ok = lookupKeywordExact(words, what)
	return ok
}
