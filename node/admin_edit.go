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

// This file converts admin requests, written in server-line syntax, into Raft changes.

// upstreamEditor builds changes to one upstream from this node's view of it.
type upstreamEditor struct {
	conf        *config.Upstream
	edits       consensus.Edits
	peers       func() []*upstream.Peer // returns the current addresses in a new slice
	note        string                  // for control.Outcome
	action      string                  // consensus.Note.Action of the last planned change
	lastAddress string                  // address of the last server found
	addedID     consensus.ServerID      // last server added
	replacedID  consensus.ServerID      // server being replaced
}

// newUpstreamEditor returns an editor for conf. An upstream without a zone cannot be changed at runtime.
func newUpstreamEditor(conf *config.Upstream, s *consensus.State) (*upstreamEditor, error) {
	if conf.Zone == "" {
		return nil, fmt.Errorf("upstream %q has no zone, so its servers are those of the configuration", conf.Name)
	}
	e := &upstreamEditor{conf: conf, peers: func() []*upstream.Peer { return nil }}
	e.edits, _ = s.Upstream(conf.Key())
	return e, nil
}

// serverExistsError reports an attempt to add a server that already exists.
type serverExistsError struct{ upstream, server string }

// Error implements error.
func (e *serverExistsError) Error() string {
	return fmt.Sprintf("upstream %q has server %q already", e.upstream, e.server)
}

// noServerError reports that an upstream has no server with the given name.
type noServerError struct{ upstream, server string }

// Error implements error.
func (e *noServerError) Error() string {
	return fmt.Sprintf("upstream %q has no server %q", e.upstream, e.server)
}

// serverID returns a server's ID within an upstream, the same ID that the balancer uses.
func serverID(name config.UpstreamKey, s *config.ServerLine) consensus.ServerID {
	line := upstream.Server{Name: s.Address, ServerParams: s.ServerParams, Query: config.Question{Service: s.Service}}
	return consensus.ServerID(line.LineID(name))
}

// addIfUnmodified returns the steps that add a server. They fail if a change to that server was committed after e, such
// as a concurrent add on another node.
func addIfUnmodified(at consensus.Target, s *config.ServerLine, e *consensus.Edits) consensus.Batch {
	if at.IfModified = e.ModifiedAt(at.ID); at.IfModified != 0 {
		return consensus.Batch{&consensus.AddServer{Target: at, Server: *s}}
	}
	// The only change that fails on an existing server is a rename to its ID, so add the server under a temporary ID
	// and rename it.
	temp := consensus.Target{Upstream: at.Upstream, ID: ^at.ID}
	return consensus.Batch{&consensus.AddServer{Target: temp, Server: *s}, &consensus.EditServer{Target: temp, NewID: at.ID}}
}

// addServer returns the change that adds a server.
func (e *upstreamEditor) addServer(words []string) (*consensus.Batch, error) {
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
	e.addedID = at.ID
	for _, name := range []string{s.Address, s.Route} {
		if name != "" && at.ID != e.replacedID && e.hasServer(at.ID, name) {
			return nil, &serverExistsError{e.conf.Name, name}
		}
	}
	steps := consensus.Batch{&consensus.AddServer{Target: at, Server: s}}
	if at.ID != e.replacedID {
		steps = addIfUnmodified(at, &s, &e.edits)
	}
	// If the state file is empty, the first added server also marks the upstream as seeded, so state files are ignored
	// from now on. A non-empty file still has to be imported.
	if e.conf.State != "" && !e.edits.Seeded && len(e.conf.Servers) == 0 {
		steps = append(steps, &consensus.MarkSeeded{Upstream: e.conf.Key()})
	}
	return &steps, nil
}

// hasServer reports whether the server with this ID has name as its address or route. It does not scan the servers
// added at runtime.
func (e *upstreamEditor) hasServer(id consensus.ServerID, name string) bool {
	if added, ok := e.addedServer(id); ok && (added.Address == name || added.Route == name) {
		return true
	}
	for i := range e.configuredServers() {
		s := e.conf.Servers[i].Line()
		if _, removed := e.edits.Removed.Get(id); !removed && (s.Address == name || s.Route == name) && serverID(e.conf.Key(), &s) == id {
			return true
		}
	}
	return false
}

// setParams returns the change that sets a server's parameters.
func (e *upstreamEditor) setParams(name string, words []string) (consensus.Change, error) {
	params, err := e.conf.ParseEdit(words)
	if err != nil {
		return nil, err
	}
	at, err := e.findLine(name)
	if err != nil {
		return nil, err
	}
	c := &consensus.EditServer{Target: at, Edit: params}
	if added, ok := e.addedServer(at.ID); ok && params.Route != nil {
		added.Route = *params.Route
		if c.NewID = serverID(e.conf.Key(), &added); c.NewID != at.ID && e.hasServer(c.NewID, added.Route) {
			return nil, &serverExistsError{e.conf.Name, added.Route}
		}
	}
	switch {
	case params.Down != nil && *params.Down:
		return e.withAddressStates(c, at.ID, consensus.AdminStateDown), nil
	case params.Drain != nil && *params.Drain:
		return e.withAddressStates(c, at.ID, consensus.AdminStateDrain), nil
	}
	return c, nil
}

// changeAddress returns the change that replaces a server with one at a new address, optionally with new parameters.
// The ID stays the same if the server has a route. With keepState the new server inherits the admin state.
func (e *upstreamEditor) changeAddress(name, address string, words []string, keepState bool) (consensus.Change, error) {
	at, err := e.findLine(name)
	if err != nil {
		return nil, err
	}
	var line config.ServerLine
	e.eachServer(func(s *config.ServerLine, _ bool) {
		if serverID(e.conf.Key(), s) == at.ID {
			line = *s
		}
	})
	if changed, ok := e.edits.Changed.Get(at.ID); ok {
		line.Edit(&changed.Edit)
	}
	if len(words) > 0 {
		params, err := e.conf.ParseEdit(words)
		if err != nil {
			return nil, err
		}
		line.Edit(&params)
	}
	e.replacedID = at.ID
	parameters := line.NonDefaultParams()
	added, err := e.addServer(append([]string{address}, parameters.Args()...))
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

// removeServer returns the change that removes a server.
func (e *upstreamEditor) removeServer(name string) (consensus.Change, error) {
	at, err := e.findLine(name)
	if err != nil {
		return nil, err
	}
	return &consensus.RemoveServer{Target: at}, nil
}

// findOne returns the server with the given name, which must be unique.
func (e *upstreamEditor) findOne(name string) (consensus.Target, error) {
	found := e.find(name)
	switch len(found) {
	case 0:
		return consensus.Target{}, &noServerError{e.conf.Name, name}
	case 1:
		return found[0], nil
	}
	return consensus.Target{}, fmt.Errorf("upstream %q has %d servers %q: name one by its route", e.conf.Name, len(found), name)
}

// find returns the servers that match name: an address, a route, or control.IDPrefix plus an ID. If none does, it retries
// with the default port added or removed.
func (e *upstreamEditor) find(name string) []consensus.Target {
	if id, ok := strings.CutPrefix(name, control.IDPrefix); ok {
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

// matching returns the servers that satisfy match, without duplicates.
func (e *upstreamEditor) matching(match func(*config.ServerLine) bool) (list []consensus.Target) {
	e.eachServer(func(s *config.ServerLine, written bool) {
		if !match(s) && !(written && e.matchesRerouted(*s, match)) {
			return
		}
		t := consensus.Target{Upstream: e.conf.Key(), ID: serverID(e.conf.Key(), s), Written: written}
		if !slices.ContainsFunc(list, func(o consensus.Target) bool { return o.ID == t.ID }) {
			list, e.lastAddress = append(list, t), s.Address
		}
	})
	return list
}

// matchesRerouted reports whether a configured line matches with the route that was set at runtime. The API and "weir
// upstream list" show that route and the ID derived from it.
func (e *upstreamEditor) matchesRerouted(s config.ServerLine, match func(*config.ServerLine) bool) bool {
	changed, ok := e.edits.Changed.Get(serverID(e.conf.Key(), &s))
	if !ok || changed.Edit.Route == nil {
		return false
	}
	s.Route = *changed.Edit.Route
	return match(&s)
}

// eachServer calls f for the configured servers that were not removed, then for those added at runtime.
func (e *upstreamEditor) eachServer(f func(s *config.ServerLine, written bool)) {
	removed := map[consensus.ServerID]bool{}
	e.edits.Removed.Each(func(id consensus.ServerID, _ consensus.Removal) { removed[id] = true })
	for i := range e.configuredServers() {
		if s := e.conf.Servers[i].Line(); len(removed) == 0 || !removed[serverID(e.conf.Key(), &s)] {
			f(&s, true)
		}
	}
	for _, a := range e.edits.Added.All() {
		f(&a.Server, false)
	}
}

// names returns the distinct server addresses.
func (e *upstreamEditor) names() (list []string) {
	said := map[string]bool{}
	e.eachServer(func(s *config.ServerLine, _ bool) {
		if !said[s.Address] {
			said[s.Address], list = true, append(list, s.Address)
		}
	})
	return list
}

// configuredServers returns the configured server lines, or nil once the state file has been imported.
func (e *upstreamEditor) configuredServers() []config.UpstreamServer {
	if e.conf.State != "" && e.edits.Seeded {
		return nil
	}
	return e.conf.Servers
}

// addedServer returns a server that was added at runtime.
func (e *upstreamEditor) addedServer(id consensus.ServerID) (config.ServerLine, bool) {
	a, ok := e.edits.Added.Get(id)
	return a.Server, ok
}
