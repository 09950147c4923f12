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

// ServerLine is a server line of an upstream, by whichever way it came: from a file, or by what nodes agreed on.
type ServerLine struct {
	Address string `json:"name"`              // as written, without parameters
	Service string `json:"service,omitempty"` // of SRV records
	Resolve bool   `json:"resolve,omitempty"` // the name is followed while weir runs
	ServerParams
}

// ServerParams are the parameters of a server line that can be changed while it serves. Here each of them is defined, for
// configurations, state files, operators and what nodes agree on: its tag and paramNames have the name by which it is read and written.
type ServerParams struct {
	Weight      int           `json:"weight"`              // at least 1
	MaxConns    int           `json:"max_conns,omitempty"` // requests in work at most; 0: no limit
	MaxFails    int           `json:"max_fails"`           // failures that shut it out; 0: never
	FailTimeout time.Duration `json:"fail_timeout"`
	SlowStart   time.Duration `json:"slow_start,omitempty"` // from turning usable to the full weight; 0: at once
	Route       string        `json:"route,omitempty" fingerprint:"last"`
	Backup      bool          `json:"backup,omitempty"`
	Down        bool          `json:"down,omitempty"`
	Drain       bool          `json:"drain,omitempty"` // only requests that are bound to it
}

// GivenParams are some parameters of a server line: what is nil is not given. Its fields have the names that ServerLine has
// for them. People write times like "10s"; programs count them.
type GivenParams[Time time.Duration | string] struct {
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

// ServerEdit changes the parameters of a server line that are given. Service and Resolve never are.
type ServerEdit = GivenParams[time.Duration]

// UnwrittenParams are those of a line with nothing but an address.
func UnwrittenParams() ServerParams {
	return ServerParams{Weight: 1, MaxFails: 1, FailTimeout: 10 * time.Second}
}

// Check tells what makes no sense in any upstream.
func (p *ServerParams) Check() error {
	switch {
	case p.Weight < 1 || p.Weight > math.MaxInt32:
		return fmt.Errorf("invalid weight %d", p.Weight)
	case p.MaxConns < 0 || p.MaxFails < 0 || p.FailTimeout < 0 || p.SlowStart < 0:
		return errors.New("negative limit")
	}
	return nil
}

// firstParam is where in GivenParams the fields of ServerParams begin; they stand in the same order. Fields are found by
// their places where thousands of lines are gone through: to find one by its name takes a hundred times as long.
const firstParam = 2

// Edit makes a change.
func (p *ServerParams) Edit(e *ServerEdit) {
	to, from := reflect.ValueOf(p).Elem(), reflect.ValueOf(e).Elem()
	for i := range to.NumField() {
		if v := from.Field(firstParam + i); !v.IsNil() {
			to.Field(i).Set(v.Elem())
		}
	}
}

// With returns the parameters that are given in p or in o, whose word is the last.
func (p GivenParams[T]) With(o *GivenParams[T]) GivenParams[T] {
	to, from := reflect.ValueOf(&p).Elem(), reflect.ValueOf(o).Elem()
	for i := range to.NumField() {
		if v := from.Field(i); !v.IsNil() {
			to.Field(i).Set(v)
		}
	}
	return p
}

// paramNames are the names in the tags of GivenParams, which take long to be read.
func paramNames() [11]string {
	return [...]string{"service", "resolve", "weight", "max_conns", "max_fails", "fail_timeout", "slow_start", "route", "backup", "down", "drain"}
}

// parameter finds a field of ServerParams or GivenParams by the name that a configuration has for it, as a pointer; nil:
// there is none.
func parameter(of any, name string) any {
	v, names := reflect.ValueOf(of).Elem(), paramNames()
	if i := slices.Index(names[len(names)-v.NumField():], name); i >= 0 {
		return v.Field(i).Addr().Interface()
	}
	return nil
}

// Written returns the parameters of a line that are not as they are unwritten. They point into the line.
func (s *ServerLine) Written() (p GivenParams[string]) {
	if s.Service != "" {
		p.Service = &s.Service
	}
	if s.Resolve {
		p.Resolve = &s.Resolve
	}
	unwritten := UnwrittenParams()
	if s.ServerParams == unwritten { // as mostly
		return p
	}
	line, plain, given := reflect.ValueOf(&s.ServerParams).Elem(), reflect.ValueOf(&unwritten).Elem(), reflect.ValueOf(&p).Elem()
	for i := range line.NumField() {
		v := line.Field(i)
		if v.Equal(plain.Field(i)) {
			continue
		}
		at := v.Addr()
		if d, ok := at.Interface().(*time.Duration); ok {
			text := strconv.Itoa(int(*d/time.Second)) + "s"
			at = reflect.ValueOf(&text)
		}
		given.Field(firstParam + i).Set(at)
	}
	return p
}

// Words returns the parameters as a server line has them. Marks that are false are written "down=off".
func (p *GivenParams[T]) Words() (words []string) {
	v := reflect.ValueOf(p).Elem()
	for i, word := range paramNames() {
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

// ParseParams reads what Words writes, and so what a server line has behind its address. Whether the values make sense is
// for an upstream to say.
func ParseParams(words []string) (p GivenParams[string], err error) {
	for _, word := range words {
		name, value, valued := strings.Cut(word, "=")
		given, ok := false, false
		switch at := parameter(&p, name).(type) {
		case **int:
			var n int
			n, err = strconv.Atoi(value)
			given, ok, *at = *at != nil, err == nil, &n
		case **string:
			given, ok, *at = *at != nil, valued, &value
		case **bool:
			on := value != "off"
			given, ok, *at = *at != nil, !valued || value == "on" || !on, &on
		}
		switch {
		case !ok:
			return GivenParams[string]{}, fmt.Errorf("invalid parameter %q", word)
		case given:
			return GivenParams[string]{}, fmt.Errorf("parameter %q is given twice", name)
		}
	}
	return p, nil
}

// setUpstreamServer reads a server line of an upstream.
func setUpstreamServer(s *scope, d *Directive) error {
	line, err := s.upstream.server(d)
	if err != nil {
		return err
	}
	s.upstream.Servers = append(s.upstream.Servers, line)
	return nil
}

// ParseServer reads a server line that was not written into the block: its words, the address first. Errors are those of a
// line in the file, without a place. Unlike there, a parameter may be written out with its zero value.
func (u *Upstream) ParseServer(words []string) (UpstreamServer, error) {
	if len(words) == 0 || words[0] == "" {
		return UpstreamServer{}, (&Error{Msg: `no address of a server`})
	}
	args := append(words[:1:1], slices.DeleteFunc(slices.Clone(words[1:]), isZeroParam)...)
	return u.server(&Directive{Name: "server", Args: args})
}

// isZeroParam reports whether word switches an optional parameter off, which every upstream allows.
func isZeroParam(word string) bool {
	if value, ok := strings.CutPrefix(word, "slow_start="); ok {
		d, ok := parseTime(value, true)
		return ok && d == 0
	}
	return slices.Contains([]string{"backup=off", "down=off", "drain=off", "resolve=off", "route=", "service="}, word)
}

// server reads a server line.
func (u *Upstream) server(d *Directive) (UpstreamServer, error) {
	hp, bad := parseHostPort(d.Args[0], 80, false)
	if bad != "" {
		return UpstreamServer{}, d.Pos.Errorf(`%s in upstream "%s"`, bad, d.Args[0])
	}
	line := UpstreamServer{Pos: d.Pos, Address: d.Args[0], Host: hp.host, Port: hp.port, PortSet: hp.portSet, Unix: hp.unix,
		ServerParams: UnwrittenParams()}
	for _, p := range d.Args[1:] {
		if err := u.param(&line, d, p); err != nil {
			return UpstreamServer{}, err
		}
	}
	if u.Stream && !line.PortSet && line.Unix == "" && line.Service == "" {
		return UpstreamServer{}, d.Pos.Errorf(`no port in upstream "%s"`, d.Args[0])
	}
	return line, line.checkService(d)
}

// ParseEdit reads a change of parameters, as they are written in a server line. Those without a value may be taken back by
// "=off", and a route by "route=".
func (u *Upstream) ParseEdit(words []string) (e ServerEdit, err error) {
	d := &Directive{Name: "server"}
	for _, word := range words {
		line := &UpstreamServer{}
		name, value, valued := strings.Cut(word, "=")
		_, mark := parameter(&line.ServerParams, name).(*bool)
		switch {
		case name == "resolve" || name == "service":
			err = d.Pos.Errorf(`parameter "%s" cannot be changed`, name)
		case isZeroParam(word):
		case mark && valued && value != "on":
			err = d.Pos.Errorf(`invalid parameter "%s"`, word)
		case mark:
			word = name
			fallthrough
		default:
			err = u.param(line, d, word)
		}
		if err != nil {
			return ServerEdit{}, err
		}
		names := paramNames()
		at := reflect.ValueOf(&e).Elem().Field(slices.Index(names[:], name))
		if !at.IsNil() {
			return ServerEdit{}, d.Pos.Errorf(`parameter "%s" is given twice`, name)
		}
		at.Set(reflect.ValueOf(parameter(&line.ServerParams, name)))
	}
	if len(words) == 0 {
		return ServerEdit{}, d.Pos.Errorf("no parameter to change")
	}
	return e, nil
}

// param reads a parameter of a server line.
func (u *Upstream) param(line *UpstreamServer, d *Directive, p string) error {
	if u.Stream && strings.HasPrefix(p, "route=") { // there are no cookies that would name it
		return d.Pos.Errorf(`invalid parameter "%s"`, p)
	}
	if u.Method.unfit(p) {
		return d.Pos.Errorf(`balancing method does not support parameter "%s"`, p)
	}
	ok, err := line.param(d, p)
	if err == errNoParameter || err == nil && !ok {
		return d.Pos.Errorf(`invalid parameter "%s"`, p)
	}
	return err
}

// errNoParameter says that a server line has no such parameter.
var errNoParameter = errors.New("no parameter")

func (u *UpstreamServer) param(d *Directive, p string) (ok bool, err error) {
	name, v, valued := strings.Cut(p, "=")
	at := parameter(&u.ServerParams, name)
	switch name {
	case "service":
		at = &u.Service
	case "resolve":
		at = &u.Resolve
	}
	switch at := at.(type) {
	case *int:
		*at, ok = parseNumber(v)
		return ok && (name != "weight" || *at > 0), nil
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
		if !valued {
			*at = true
			return true, nil
		}
	}
	return false, errNoParameter
}

// checkService applies what service= asks of the rest of the line.
func (u *UpstreamServer) checkService(d *Directive) error {
	if u.Service == "" {
		return nil
	}
	switch {
	case !u.Resolve:
		return d.Pos.Errorf(`service upstream "%s" requires "resolve" parameter`, u.Address)
	case u.PortSet:
		return d.Pos.Errorf(`service upstream "%s" may not have port`, u.Address)
	case !u.IsName():
		return d.Pos.Errorf(`service upstream "%s" requires domain name`, u.Address)
	}
	return nil
}

// Line returns the line without what its address means.
func (u *UpstreamServer) Line() ServerLine {
	return ServerLine{Address: u.Address, Service: u.Service, Resolve: u.Resolve, ServerParams: u.ServerParams}
}
