package config

import (
	"strings"
	"time"
)

// KeyvalSettings are what keyval and keyval_zone say in a block.
type KeyvalSettings struct {
	KeyvalZones []*KeyvalZone
	Keyvals     []*Keyval
}

// KeyvalType is how a key finds its pair.
type KeyvalType uint8

// Types of a keyval_zone.
const (
	KeyvalString KeyvalType = iota // by the same text
	KeyvalIP                       // an address by the smallest network that holds it
	KeyvalPrefix                   // by the longest text with which it begins
)

// KeyvalZone is a keyval_zone: pairs of keys and values that are changed while weir runs.
type KeyvalZone struct {
	Pos     Pos
	Name    string
	Size    int64
	State   string        // the file that keeps the pairs over restarts, absolute; empty: none does
	Timeout time.Duration // after which a pair is dropped; 0: never
	Type    KeyvalType
	Sync    bool // all nodes of a cluster have the same pairs
	Stream  bool `fingerprint:"omitzero"` // it is of the stream block
}

// Keyval is a keyval: a variable whose value is found by a key.
type Keyval struct {
	Pos  Pos
	Key  Text
	Name string // without $
	Zone string
}

// keyvalRows are the directives of this file in http.
func keyvalRows() []row {
	return []row{
		{name: "keyval_zone", in: InHTTP, args: argsMore1, many: true, set: setKeyvalZone},
		{name: "keyval", in: InHTTP, args: args3, many: true, set: setKeyval},
	}
}

// setKeyvalZone reads "zone=name:size [state=file] [timeout=time] [type=string|ip|prefix] [sync]".
func setKeyvalZone(s *scope, d *Directive) error {
	z := &KeyvalZone{Pos: d.Pos, Stream: s.stream != nil}
	for _, a := range d.Args {
		name, v, valued := strings.Cut(a, "=")
		ok := true
		switch {
		case name == "zone" && valued:
			var bytes string
			z.Name, bytes, _ = strings.Cut(v, ":")
			if z.Size, ok = parseSize(bytes); !ok || z.Name == "" {
				return d.Pos.Errorf(`invalid zone size "%s"`, a)
			}
			if z.Size < 8*pageSize {
				return d.Pos.Errorf(`zone "%s" is too small`, a)
			}
		case name == "state" && v != "":
			z.State = absolute(s.cfg.Prefix, v)
		case name == "timeout" && valued:
			z.Timeout, ok = parseTime(v, true)
			ok = ok && z.Timeout > 0
		case name == "type" && valued:
			z.Type, ok = lookup([]word[KeyvalType]{{"string", KeyvalString}, {"ip", KeyvalIP}, {"prefix", KeyvalPrefix}}, v)
		case a == "sync":
			z.Sync = true
		default:
			ok = false
		}
		if !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, a)
		}
	}
	if z.Name == "" {
		return d.Pos.Errorf(`"%s" must have "zone" parameter`, d.Name)
	}
	if declared[KeyvalZone](s.builder, s.http, "keyval_zone", z.Name) != nil {
		return d.Pos.Errorf(`duplicate zone "%s"`, z.Name)
	}
	if other := declared[KeyvalZone](s.builder, s.http, "keyval state", z.State); other != nil && z.State != "" {
		return d.Pos.Errorf(`state file "%s" is used by zone "%s" already`, z.State, other.Name)
	}
	if s.limitZone(z.Name) != nil {
		return d.Pos.Errorf(usedOtherwise, z.Name)
	}
	declare(s.builder, s.http, "keyval_zone", z.Name, z)
	declare(s.builder, s.http, "keyval state", z.State, z)
	s.http.KeyvalZones = append(s.http.KeyvalZones, z)
	return nil
}

// setKeyval reads "key $variable zone=name".
func setKeyval(s *scope, d *Directive) error {
	name, err := variableName(d, d.Args[1])
	if err != nil {
		return err
	}
	k := &Keyval{Pos: d.Pos, Key: d.text(0), Name: name}
	var ok bool
	if k.Zone, ok = strings.CutPrefix(d.Args[2], "zone="); !ok || k.Zone == "" {
		return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[2])
	}
	s.http.Keyvals = append(s.http.Keyvals, k)
	s.after = append(s.after, func() error {
		if s.unread == 0 && declared[KeyvalZone](s.builder, s.http, "keyval_zone", k.Zone) == nil {
			return d.Pos.Errorf(`zero size shared memory zone "%s": no "keyval_zone" declares it`, k.Zone)
		}
		return nil
	})
	return nil
}
