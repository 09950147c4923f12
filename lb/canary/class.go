package canary

import (
	"strings"
	"sync/atomic"
)

// Class identifies requests that are alike, so that both sides should serve them equally well.
type Class struct {
	Route      string `json:"route,omitempty"` // such as "GET /users/*"; empty for all routes that have no class of their own
	HasSession bool   `json:"has_session,omitempty"`
}

// ClassCounts holds the counts of a Class. It is sent to other nodes and processes (docs/internals/formats.md).
type ClassCounts struct {
	Class
	Sides   [2]EncodedSample `json:"sides"`            // in the current step, indexed by Side
	Earlier EncodedSample    `json:"earlier,omitzero"` // of the stable upstream in the earlier steps
}

type classCounters struct {
	Class
	sides   [2]Counters
	earlier Counters
}

// classTable holds a bounded number of classes in lock-free hash tables. Only the first request of a class allocates. Routes never share
// a slot, since a slow and a fast one in the same class would bring back the bias that classes remove.
type classTable struct {
	routes                  [128]atomic.Pointer[classCounters]
	prefixes                [32]atomic.Pointer[classCounters] // by first segment, for the routes that find no slot
	other, otherWithSession classCounters
}

const (
	prefixSuffix = "/..." // ends the routes in classTable.prefixes
	maxProbes    = 8
)

// findOrAddClass returns the counters of a class, or nil if there is no slot for it.
func findOrAddClass(slots []atomic.Pointer[classCounters], route []byte, hasSession bool) *classCounters {
	hash := fnv1a(fnvOffsetBasis, route)
	for i := range uint64(maxProbes) {
		slot := &slots[(hash+i)%uint64(len(slots))]
		if slot.Load() == nil {
			slot.CompareAndSwap(nil, &classCounters{Class: Class{Route: string(route), HasSession: hasSession}})
		}
		if c := slot.Load(); c.HasSession == hasSession && c.Route == string(route) {
			return c
		}
	}
	return nil
}

// orOther returns c, or the class of the remaining routes if c is nil.
func (t *classTable) orOther(c *classCounters, hasSession bool) *classCounters {
	switch {
	case c != nil:
		return c
	case hasSession:
		return &t.otherWithSession
	}
	return &t.other
}

// find returns the counters for a class of another table.
func (t *classTable) find(class Class) *classCounters {
	var c *classCounters
	if strings.HasSuffix(class.Route, prefixSuffix) {
		c = findOrAddClass(t.prefixes[:], []byte(class.Route), class.HasSession)
	} else if class.Route != "" {
		c = findOrAddClass(t.routes[:], []byte(class.Route), class.HasSession)
	}
	return t.orOther(c, class.HasSession)
}

func (t *classTable) all() []*classCounters {
	list := []*classCounters{&t.other, &t.otherWithSession}
	for _, slots := range [][]atomic.Pointer[classCounters]{t.routes[:], t.prefixes[:]} {
		for i := range slots {
			if c := slots[i].Load(); c != nil {
				list = append(list, c)
			}
		}
	}
	return list
}

// ClassCounters returns a side's counters for the class of a request. target is its path and query.
func (s *Split) ClassCounters(side Side, method, target []byte, hasSession bool) *Counters {
	var buf [maxRouteLen]byte
	c := findOrAddClass(s.classes.routes[:], appendRoute(buf[:0], method, target, maxSegments), hasSession)
	if c == nil {
		prefix := append(appendRoute(buf[:0], method, target, 1), prefixSuffix...)
		c = findOrAddClass(s.classes.prefixes[:], prefix, hasSession)
	}
	return &s.classes.orOther(c, hasSession).sides[side]
}

// Classes returns the counts of each class. Their sum is the result of Samples.
func (s *Split) Classes() (list []ClassCounts) {
	for _, c := range s.classes.all() {
		sides := [2]EncodedSample{c.sides[Stable].encode(), c.sides[Canary].encode()}
		list = append(list, ClassCounts{Class: c.Class, Sides: sides, Earlier: c.earlier.encode()})
	}
	return list
}

// LoadClasses adds the result of Classes in the other process of a binary upgrade.
func (s *Split) LoadClasses(list []ClassCounts) {
	for _, saved := range list {
		c := s.classes.find(saved.Class)
		c.sides[Stable].add(saved.Sides[Stable].Decode())
		c.sides[Canary].add(saved.Sides[Canary].Decode())
		c.earlier.add(saved.Earlier.Decode())
	}
}

// NextStep returns the Split for a later step of the same release. It remembers the counts of the stable upstream.
func (s *Split) NextStep(p Plan) *Split {
	next := NewSplit(p)
	for _, c := range s.classes.all() {
		earlier := &next.classes.find(c.Class).earlier
		earlier.add(c.earlier.sample())
		earlier.add(c.sides[Stable].sample())
	}
	return next
}
