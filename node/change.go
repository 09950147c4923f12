package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// This file turns what an operator wants of a server, in the words of a server
// line, into the change that the nodes agree on.

// edited is an upstream that is to be changed, as this node sees it.
type edited struct {
	conf   *config.Upstream
	edits  consensus.Edits
	peers  func() []*upstream.Peer // returns the current addresses in a new slice
	note   string                  // for control.Outcome
	action string                  // consensus.Note.Action of the change that was planned last
	called string                  // the address of the server that was found last
	fresh  consensus.ServerID      // of the server that was added last
	leaves consensus.ServerID      // of the server that another one takes the place of
}

// edit returns an upstream to be changed. One without a zone is what its file
// says.
func edit(conf *config.Upstream, s *consensus.State) (*edited, error) {
	if conf.Zone == "" {
		return nil, fmt.Errorf("upstream %q has no zone, so its servers are those of the configuration", conf.Name)
	}
	e := &edited{conf: conf, peers: func() []*upstream.Peer { return nil }}
	e.edits, _ = s.Upstream(conf.Key())
	return e, nil
}

// serverExistsError says that a server is there that was to be added.
type serverExistsError struct{ upstream, server string }

// Error names both.
func (e *serverExistsError) Error() string {
	return fmt.Sprintf("upstream %q has server %q already", e.upstream, e.server)
}

// noServerError says that there is no server of a name.
type noServerError struct{ upstream, server string }

// Error names both.
func (e *noServerError) Error() string {
	return fmt.Sprintf("upstream %q has no server %q", e.upstream, e.server)
}

// serverID is the id of a server in an upstream, the same as the balancer's.
func serverID(name config.UpstreamKey, s *config.ServerLine) consensus.ServerID {
	line := upstream.Server{Name: s.Address, ServerParams: s.ServerParams, Question: config.Question{Service: s.Service}}
	return consensus.ServerID(line.LineID(name))
}

// addOnce returns the steps that add a server. They are refused if anything was agreed on about it since e, as by somebody
// who adds it at the same time on another node.
func addOnce(at consensus.Target, s *config.ServerLine, e *consensus.Edits) consensus.Batch {
	if at.IfModified = e.ModifiedAt(at.ID); at.IfModified != 0 {
		return consensus.Batch{&consensus.AddServer{Target: at, Server: *s}}
	}
	// No change says "unless there was one" but that of an id, to one that must be
	// free: so the server comes by another.
	spare := consensus.Target{Upstream: at.Upstream, ID: ^at.ID}
	return consensus.Batch{&consensus.AddServer{Target: spare, Server: *s}, &consensus.EditServer{Target: spare, NewID: at.ID}}
}

// add returns the change that adds a server.
func (e *edited) add(words []string) (*consensus.Batch, error) {
	line, err := e.conf.ParseServer(words)
	if err != nil {
		return nil, err
	}
	if line.IsName() && !discovery.IsHostName(line.Host) {
		return nil, fmt.Errorf("%q is not the name of a host", line.Host)
	}
	if line.IsName() && e.conf.Resolver == nil {
		return nil, fmt.Errorf("no resolver defined to resolve %s in upstream %q", line.Host, e.conf.Name)
	}
	s := line.Line()
	at := consensus.Target{Upstream: e.conf.Key(), ID: serverID(e.conf.Key(), &s)}
	e.fresh = at.ID
	for _, name := range []string{s.Address, s.Route} {
		if name != "" && at.ID != e.leaves && e.has(at.ID, name) {
			return nil, &serverExistsError{e.conf.Name, name}
		}
	}
	steps := consensus.Batch{&consensus.AddServer{Target: at, Server: s}}
	if at.ID != e.leaves {
		steps = addOnce(at, &s, &e.edits)
	}
	// The first server of an upstream whose state file is empty says, too, that no such file has anything to say from now on.
	// One that is not empty is yet to be taken over.
	if e.conf.State != "" && !e.edits.Seeded && len(e.conf.Servers) == 0 {
		steps = append(steps, &consensus.MarkSeeded{Upstream: e.conf.Key()})
	}
	return &steps, nil
}

// has reports whether there is a server of an id that has a name: as in its line,
// or its route. It does not look at all those that were added.
func (e *edited) has(id consensus.ServerID, name string) bool {
	if added, ok := e.added(id); ok && (added.Address == name || added.Route == name) {
		return true
	}
	for i := range e.written() {
		s := e.conf.Servers[i].Line()
		if _, removed := e.edits.Removed.Get(id); !removed && (s.Address == name || s.Route == name) && serverID(e.conf.Key(), &s) == id {
			return true
		}
	}
	return false
}

// set returns the change of parameters of a server.
func (e *edited) set(name string, words []string) (consensus.Change, error) {
	given, err := e.conf.ParseEdit(words)
	if err != nil {
		return nil, err
	}
	at, err := e.line(name)
	if err != nil {
		return nil, err
	}
	c := &consensus.EditServer{Target: at, Edit: given}
	if added, ok := e.added(at.ID); ok && given.Route != nil {
		added.Route = *given.Route
		if c.NewID = serverID(e.conf.Key(), &added); c.NewID != at.ID && e.has(c.NewID, added.Route) {
			return nil, &serverExistsError{e.conf.Name, added.Route}
		}
	}
	switch {
	case given.Down != nil && *given.Down:
		return e.withAddresses(c, at.ID, consensus.OrderDown), nil
	case given.Drain != nil && *given.Drain:
		return e.withAddresses(c, at.ID, consensus.OrderDrain), nil
	}
	return c, nil
}

// move returns the change that gives a server another address, and other parameters if there are any: another server takes
// its place, whose id is the same if it has a route. With keepState it inherits the admin state.
func (e *edited) move(name, address string, words []string, keepState bool) (consensus.Change, error) {
	at, err := e.line(name)
	if err != nil {
		return nil, err
	}
	var line config.ServerLine
	e.each(func(s *config.ServerLine, _ bool) {
		if serverID(e.conf.Key(), s) == at.ID {
			line = *s
		}
	})
	if changed, ok := e.edits.Changed.Get(at.ID); ok {
		line.Edit(&changed.Edit)
	}
	if len(words) > 0 {
		given, err := e.conf.ParseEdit(words)
		if err != nil {
			return nil, err
		}
		line.Edit(&given)
	}
	e.leaves = at.ID
	parameters := line.Written()
	added, err := e.add(append([]string{address}, parameters.Words()...))
	if err != nil {
		return nil, err
	}
	steps := append(consensus.Batch{&consensus.RemoveServer{Target: at}}, *added...)
	if order, ok := e.edits.Orders.Get(at.ID); ok && keepState {
		line.Address = address
		steps = append(steps, &consensus.GiveOrder{Target: consensus.Target{Upstream: e.conf.Key(), ID: serverID(e.conf.Key(), &line)}, Kind: order.Kind, Why: order.Why})
	}
	return &steps, nil
}

// remove returns the change that takes a server out.
func (e *edited) remove(name string) (consensus.Change, error) {
	at, err := e.line(name)
	if err != nil {
		return nil, err
	}
	return &consensus.RemoveServer{Target: at}, nil
}

// one returns the server of a name.
func (e *edited) one(name string) (consensus.Target, error) {
	found := e.find(name)
	switch len(found) {
	case 0:
		return consensus.Target{}, &noServerError{e.conf.Name, name}
	case 1:
		return found[0], nil
	}
	return consensus.Target{}, fmt.Errorf("upstream %q has %d servers %q: name one by its route", e.conf.Name, len(found), name)
}

// find returns the servers of a name: as in their lines, their route, or their id behind control.ByID. Where
// there is none, the port that servers have without one may be said or left out.
func (e *edited) find(name string) []consensus.Target {
	if id, ok := strings.CutPrefix(name, control.ByID); ok {
		return e.matching(func(s *config.ServerLine) bool { return control.HexID(serverID(e.conf.Key(), s)) == id })
	}
	list := e.matching(func(s *config.ServerLine) bool { return s.Address == name || s.Route == name })
	if len(list) > 0 {
		return list
	}
	bare, said := strings.CutSuffix(name, ":80")
	with := name + ":80"
	return e.matching(func(s *config.ServerLine) bool { return said && s.Address == bare || s.Address == with })
}

// matching returns the servers for which is says so, each once.
func (e *edited) matching(is func(*config.ServerLine) bool) (list []consensus.Target) {
	e.each(func(s *config.ServerLine, written bool) {
		if !is(s) && !(written && e.matchesRerouted(*s, is)) {
			return
		}
		t := consensus.Target{Upstream: e.conf.Key(), ID: serverID(e.conf.Key(), s), Written: written}
		if !slices.ContainsFunc(list, func(o consensus.Target) bool { return o.ID == t.ID }) {
			list, e.called = append(list, t), s.Address
		}
	})
	return list
}

// matchesRerouted reports whether a line of the file matches under a route that was set at run time. The API and
// "weir upstream list" show the line with that route and the id that follows from it.
func (e *edited) matchesRerouted(s config.ServerLine, is func(*config.ServerLine) bool) bool {
	changed, ok := e.edits.Changed.Get(serverID(e.conf.Key(), &s))
	if !ok || changed.Edit.Route == nil {
		return false
	}
	s.Route = *changed.Edit.Route
	return is(&s)
}

// each calls f with all servers: those of lines that were not removed, then
// those that were added.
func (e *edited) each(f func(s *config.ServerLine, written bool)) {
	removed := map[consensus.ServerID]bool{}
	e.edits.Removed.Each(func(id consensus.ServerID, _ consensus.Removal) { removed[id] = true })
	for i := range e.written() {
		if s := e.conf.Servers[i].Line(); len(removed) == 0 || !removed[serverID(e.conf.Key(), &s)] {
			f(&s, true)
		}
	}
	for _, a := range e.edits.Added.All() {
		f(&a.Server, false)
	}
}

// names returns what the servers are called, each name once.
func (e *edited) names() (list []string) {
	said := map[string]bool{}
	e.each(func(s *config.ServerLine, _ bool) {
		if !said[s.Address] {
			said[s.Address], list = true, append(list, s.Address)
		}
	})
	return list
}

// written are the lines of the configuration that count.
func (e *edited) written() []config.UpstreamServer {
	if e.conf.State != "" && e.edits.Seeded {
		return nil
	}
	return e.conf.Servers
}

// added returns a server that was added.
func (e *edited) added(id consensus.ServerID) (config.ServerLine, bool) {
	a, ok := e.edits.Added.Get(id)
	return a.Server, ok
}
