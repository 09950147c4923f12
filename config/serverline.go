package config

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ServerLine is one server directive of an upstream, from a file or from the cluster's replicated state.
type ServerLine struct {
	Address string `json:"name"`              // the server's address as written in the directive, without parameters
	Service string `json:"service,omitempty"` // SRV service name
	Resolve bool   `json:"resolve,omitempty"` // re-resolve the name at run time
	ServerParams

	// Discovery, Locality and Priorities can be set only in the configuration file, so they are never replicated.
	Discovery  ServiceSelector `json:"-"`
	Locality   string          `json:"-"`
	Priorities string          `json:"-"`
}

const (
	// ServiceAsWritten is the value of service= that queries the SRV records of the host name itself.
	ServiceAsWritten = "."
	// AllPriorities is the value of priorities= that states the default: every SRV priority is tried in order.
	AllPriorities = "all"
)

// ServerParams holds the server parameters that can be changed at run time. It is the single definition used by
// configurations, state files, operator commands and the replicated state. The struct tags and serverParamNames hold the
// external names.
type ServerParams struct {
	Weight      int           `json:"weight"`              // at least 1
	MaxConns    int           `json:"max_conns,omitempty"` // maximum active requests; 0 is unlimited
	MaxFails    int           `json:"max_fails"`           // failures that mark the server unavailable; 0 disables
	FailTimeout time.Duration `json:"fail_timeout"`
	SlowStart   time.Duration `json:"slow_start,omitempty"` // ramp-up time to full weight; 0 disables
	Route       string        `json:"route,omitempty"`
	Backup      bool          `json:"backup,omitempty"`
	Down        bool          `json:"down,omitempty"`
	Drain       bool          `json:"drain,omitempty"` // accept only requests of existing sticky sessions
}

// OptionalParams is a partial set of server parameters, in which nil means unspecified. Its fields have the same names
// as in ServerLine. The type parameter Time is string to hold durations as text like "10s", or else time.Duration.
type OptionalParams[Time time.Duration | string] struct {
	Service     *string `json:"service,omitempty"`
	Resolve     *bool   `json:"resolve,omitempty"`
	Weight      *int    `json:"weight,omitempty"`
	MaxConns    *int    `json:"max_conns,omitempty"`
	MaxFails    *int    `json:"max_fails,omitempty"`
	FailTimeout *Time   `json:"fail_timeout,omitempty"`
	SlowStart   *Time   `json:"slow_start,omitempty"`
	Route       *string `json:"route,omitempty"`
	Backup      *bool   `json:"backup,omitempty"`
	Down        *bool   `json:"down,omitempty"`
	Drain       *bool   `json:"drain,omitempty"`
}

// ServerEdit is a change to the non-nil parameters of a server line. Service and Resolve are always nil.
type ServerEdit = OptionalParams[time.Duration]

// DefaultServerParams returns the parameters of a server line that has only an address.
func DefaultServerParams() ServerParams {
	return ServerParams{Weight: 1, MaxFails: 1, FailTimeout: 10 * time.Second}
}

// Check returns an error for parameter values that no upstream accepts, such as a weight below 1.
func (p *ServerParams) Check() error {
	switch {
	case !isValidWeight(p.Weight):
		return fmt.Errorf("invalid weight %d", p.Weight)
	case p.MaxConns < 0 || p.MaxFails < 0 || p.FailTimeout < 0 || p.SlowStart < 0:
		return errors.New("max_conns, max_fails, fail_timeout and slow_start must not be negative")
	}
	return nil
}

func isValidWeight(weight int) bool { return weight >= 1 && weight <= math.MaxInt32 }

// serverParamsFieldOffset is the index in OptionalParams at which the fields of ServerParams begin, in the same order. Fields
// are accessed by index because thousands of lines are processed and lookup by name is 100 times slower.
const serverParamsFieldOffset = 2

// ApplyEdit applies the non-nil fields of e to p.
func (p *ServerParams) ApplyEdit(e *ServerEdit) {
	to := reflect.ValueOf(p).Elem()
	from := reflect.ValueOf(e).Elem()
	for i := range to.NumField() {
		if v := from.Field(serverParamsFieldOffset + i); !v.IsNil() {
			to.Field(i).Set(v.Elem())
		}
	}
}

// ResetIfEqual gives each parameter its default value if it has the value that e sets.
func (p *ServerParams) ResetIfEqual(e *ServerEdit) {
	params := reflect.ValueOf(p).Elem()
	edit := reflect.ValueOf(e).Elem()
	defaults := reflect.ValueOf(DefaultServerParams())
	for i := range params.NumField() {
		if v := edit.Field(serverParamsFieldOffset + i); !v.IsNil() && v.Elem().Equal(params.Field(i)) {
			params.Field(i).Set(defaults.Field(i))
		}
	}
}

// Merge returns the parameters that are set in p or o. Values in o take precedence.
func (p OptionalParams[T]) Merge(o *OptionalParams[T]) OptionalParams[T] {
	to := reflect.ValueOf(&p).Elem()
	from := reflect.ValueOf(o).Elem()
	for i := range to.NumField() {
		if v := from.Field(i); !v.IsNil() {
			to.Field(i).Set(v)
		}
	}
	return p
}

// serverParamNames returns the JSON names of the fields of OptionalParams. They are repeated here because reading struct tags
// by reflection is slow.
func serverParamNames() [11]string {
	return [...]string{"service", "resolve", "weight", "max_conns", "max_fails", "fail_timeout", "slow_start", "route", "backup", "down", "drain"}
}

// serverParamField returns a pointer to the field that holds the named server parameter, such as "max_fails", or nil if there
// is none. The argument "of" points to a ServerParams or an OptionalParams.
func serverParamField(of any, name string) any {
	v := reflect.ValueOf(of).Elem()
	names := serverParamNames()
	if i := slices.Index(names[len(names)-v.NumField():], name); i >= 0 {
		return v.Field(i).Addr().Interface()
	}
	return nil
}

// NonDefaultParams returns the parameters that differ from their defaults. The result points into s.
func (s *ServerLine) NonDefaultParams() (p OptionalParams[string]) {
	if s.Service != "" {
		p.Service = &s.Service
	}
	if s.Resolve {
		p.Resolve = &s.Resolve
	}
	defaults := DefaultServerParams()
	if s.ServerParams == defaults { // fast path without reflection: most servers have only default parameters
		return p
	}
	line := reflect.ValueOf(&s.ServerParams).Elem()
	defaultValues := reflect.ValueOf(&defaults).Elem()
	given := reflect.ValueOf(&p).Elem()
	for i := range line.NumField() {
		v := line.Field(i)
		if v.Equal(defaultValues.Field(i)) {
			continue
		}
		at := v.Addr()
		if d, ok := at.Interface().(*time.Duration); ok {
			text := strconv.Itoa(int(*d/time.Second)) + "s"
			at = reflect.ValueOf(&text)
		}
		given.Field(serverParamsFieldOffset + i).Set(at)
	}
	return p
}

// Args formats the parameters as arguments of a server line. False flags are written like "down=off".
func (p *OptionalParams[T]) Args() (words []string) {
	v := reflect.ValueOf(p).Elem()
	for i, word := range serverParamNames() {
		if v.Field(i).IsNil() {
			continue
		}
		switch at := v.Field(i).Interface().(type) {
		case *bool:
			if !*at {
				word += "=off"
			}
		case *string:
			word += "=" + *at
		case *int:
			word += "=" + strconv.Itoa(*at)
		case *time.Duration:
			word += "=" + at.String()
		}
		words = append(words, word)
	}
	return words
}

// ParseParams parses the output of Args: the arguments that follow the address in a server line. Validating the values
// is left to the upstream.
func ParseParams(words []string) (p OptionalParams[string], err error) {
	if err := rejectConfigFileOnlyParams(Pos{}, words); err != nil {
		return p, err
	}
	for _, word := range words {
		name, value, hasValue := strings.Cut(word, "=")
		given := false
		ok := false
		switch at := serverParamField(&p, name).(type) {
		case **int:
			var n int
			n, err = strconv.Atoi(value)
			given = *at != nil
			ok = err == nil
			*at = &n
		case **string:
			given = *at != nil
			ok = hasValue
			*at = &value
		case **bool:
			on := value != "off"
			given = *at != nil
			ok = !hasValue || value == "on" || !on
			*at = &on
		}
		switch {
		case !ok:
			return OptionalParams[string]{}, fmt.Errorf("invalid parameter %q", word)
		case given:
			return OptionalParams[string]{}, fmt.Errorf("duplicate parameter %q", name)
		}
	}
	return p, nil
}

// setUpstreamServer parses a server line of an upstream.
func setUpstreamServer(s *blockScope, d *Directive) error {
	line, err := s.upstream.parseServerDirective(d)
	if err != nil {
		return err
	}
	s.upstream.Servers = append(s.upstream.Servers, line)
	return nil
}

// ParseServer parses the arguments, address first, of a server line that does not come from the configuration file. It
// returns the same errors as for the file, but without a position. Unlike in the file, a parameter may be given its
// zero value explicitly.
func (u *Upstream) ParseServer(words []string) (UpstreamServer, error) {
	if len(words) == 0 || words[0] == "" {
		return UpstreamServer{}, &Error{Msg: "missing server address"}
	}
	if err := rejectConfigFileOnlyParams(Pos{}, words[1:]); err != nil {
		return UpstreamServer{}, err
	}
	args := append(words[:1:1], slices.DeleteFunc(slices.Clone(words[1:]), turnsOffServerParam)...)
	return u.parseServerDirective(&Directive{Name: "server", Args: args})
}

// turnsOffServerParam reports whether word turns off an optional server parameter, as "backup=off" does. That is allowed
// even in an upstream that does not support the parameter.
func turnsOffServerParam(word string) bool {
	if value, ok := strings.CutPrefix(word, "slow_start="); ok {
		d, ok := parseTime(value, true)
		return ok && d == 0
	}
	return slices.Contains([]string{"backup=off", "down=off", "drain=off", "resolve=off", "route=", "service="}, word)
}

func (u *Upstream) parseServerDirective(d *Directive) (UpstreamServer, error) {
	hp, errMsg := parseHostPort(d.Args[0], 80, false)
	if errMsg != "" {
		return UpstreamServer{}, d.Pos.Errorf(`%s in upstream "%s"`, errMsg, d.Args[0])
	}
	line := UpstreamServer{Pos: d.Pos, Address: d.Args[0], Host: hp.host, Port: hp.port, PortSet: hp.portSet, Unix: hp.unixPath,
		ServerParams: DefaultServerParams()}
	if len(d.Args) > 1 {
		var err error
		line, err = u.withServerParams(line, d)
		if err != nil {
			return UpstreamServer{}, err
		}
	}
	if err := line.checkDiscoveryParams(); err != nil {
		return UpstreamServer{}, err
	}
	if u.Stream && !line.PortSet && line.Unix == "" && line.Service == "" && line.Discovery.IsZero() {
		return UpstreamServer{}, d.Pos.Errorf(`no port in upstream "%s"`, d.Args[0])
	}
	return line, line.checkServiceParam(d)
}

// withServerParams returns line with the parameters of d. Its copy of line escapes to the heap, which most lines need not.
func (u *Upstream) withServerParams(line UpstreamServer, d *Directive) (UpstreamServer, error) {
	for _, p := range d.Args[1:] {
		if err := u.parseServerParam(&line, d, p); err != nil {
			return UpstreamServer{}, err
		}
	}
	return line, nil
}

// ParseEdit parses a parameter change in server line syntax. "=off" clears a flag, and "route=" clears the route.
func (u *Upstream) ParseEdit(words []string) (e ServerEdit, err error) {
	d := &Directive{Name: "server"}
	if err := rejectConfigFileOnlyParams(d.Pos, words); err != nil {
		return ServerEdit{}, err
	}
	for _, word := range words {
		line := &UpstreamServer{}
		name, value, hasValue := strings.Cut(word, "=")
		_, isFlag := serverParamField(&line.ServerParams, name).(*bool)
		switch {
		case name == "resolve" || name == "service":
			err = d.Pos.Errorf(`parameter "%s" cannot be changed`, name)
		case turnsOffServerParam(word):
		case isFlag && hasValue && value != "on":
			err = invalidParam(d, word)
		case isFlag:
			word = name
			fallthrough
		default:
			err = u.parseServerParam(line, d, word)
		}
		if err != nil {
			return ServerEdit{}, err
		}
		names := serverParamNames()
		at := reflect.ValueOf(&e).Elem().Field(slices.Index(names[:], name))
		if !at.IsNil() {
			return ServerEdit{}, d.Pos.Errorf(`duplicate parameter "%s"`, name)
		}
		at.Set(reflect.ValueOf(serverParamField(&line.ServerParams, name)))
	}
	if len(words) == 0 {
		return ServerEdit{}, d.Pos.Errorf("no server parameter to change was specified")
	}
	return e, nil
}

// parseServerParam parses one parameter of a server line and checks that the upstream supports it.
func (u *Upstream) parseServerParam(line *UpstreamServer, d *Directive, p string) error {
	if u.Stream && strings.HasPrefix(p, "route=") { // route= is for sticky cookies, which a stream upstream does not have
		return invalidParam(d, p)
	}
	if u.Method.rejectsParam(p) {
		return d.Pos.Errorf(`balancing method does not support parameter "%s"`, p)
	}
	ok, err := line.parseParam(d, p)
	if err == errUnknownParam || (err == nil && !ok) {
		return invalidParam(d, p)
	}
	return err
}

var errUnknownParam = errors.New("unknown parameter")

func (u *UpstreamServer) parseParam(d *Directive, p string) (ok bool, err error) {
	name, v, hasValue := strings.Cut(p, "=")
	if at := u.configFileOnlyField(name); at != nil {
		return parseConfigFileOnlyParam(at, name, v), nil
	}
	at := serverParamField(&u.ServerParams, name)
	switch name {
	case "service":
		at = &u.Service
	case "resolve":
		at = &u.Resolve
	}
	switch at := at.(type) {
	case *int:
		*at, ok = parseNumber(v)
		return ok && (name != "weight" || isValidWeight(*at)), nil
	case *time.Duration:
		*at, ok = parseTime(v, true)
		return ok, nil
	case *string:
		*at = v
		switch {
		case v == "":
			return false, d.Pos.Errorf("%s is empty", name)
		case name == "route" && len(v) > 32:
			return false, d.Pos.Errorf("route is longer than 32")
		}
		return true, nil
	case *bool:
		if !hasValue {
			*at = true
			return true, nil
		}
	}
	return false, errUnknownParam
}

// checkServiceParam returns an error if the server's address or other parameters conflict with its service= (DNS SRV)
// parameter.
func (u *UpstreamServer) checkServiceParam(d *Directive) error {
	switch {
	case u.Priorities != "" && u.Priorities != AllPriorities:
		return d.Pos.Errorf(`invalid parameter "priorities=%s", it must be "all"`, u.Priorities)
	case u.Priorities != "" && u.Service == "":
		return d.Pos.Errorf(`"priorities=all" requires the "service" parameter`)
	case u.Service == "":
		return nil
	case !u.Resolve:
		return d.Pos.Errorf(`service upstream "%s" requires "resolve" parameter`, u.Address)
	case u.PortSet:
		return d.Pos.Errorf(`service upstream "%s" may not have port`, u.Address)
	case !u.HasHostname():
		return d.Pos.Errorf(`service upstream "%s" requires domain name`, u.Address)
	}
	return nil
}

// Line returns u as a ServerLine, which lacks the fields parsed from the address, such as Host and Port.
func (u *UpstreamServer) Line() ServerLine {
	return ServerLine{
		Address:      u.Address,
		Service:      u.Service,
		Resolve:      u.Resolve,
		ServerParams: u.ServerParams,
		Discovery:    u.Discovery,
		Locality:     u.Locality,
		Priorities:   u.Priorities,
	}
}
