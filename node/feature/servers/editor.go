package servers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/statesync/overlay"
)

// upstreamEditor builds the Raft changes that edit one upstream's servers, based on this node's current state.
type upstreamEditor struct {
	conf               *config.Upstream
	committedEdits     state.UpstreamEdits
	currentPeers       func() []*upstream.Peer              // returns the upstream's current peers in a new slice
	resultNote         string                               // caveat about the change, returned as Result.Note
	historyAction      string                               // action name under which the change history records this edit
	lastMatchedAddress string                               // address of the most recently matched server, for the change history
	lastMatchedLine    map[state.ServerID]config.ServerLine // that server's line by its ID, if it is in a file
	addedServerID      state.ServerID                       // ID of the most recently added server
	replacedServerID   state.ServerID                       // ID of the server that changeAddress is replacing
}

// newUpstreamEditor returns an editor for conf that knows no peers.
func newUpstreamEditor(conf *config.Upstream, s *state.State) *upstreamEditor {
	e := &upstreamEditor{conf: conf, currentPeers: func() []*upstream.Peer { return nil }}
	e.committedEdits, _ = s.Upstream(conf.Key())
	return e
}

// newEditor returns an editor for conf with this node's state and peers.
func (svc *Service) newEditor(conf *config.Upstream) *upstreamEditor {
	e := newUpstreamEditor(conf, svc.cluster.State())
	e.currentPeers = func() []*upstream.Peer { return svc.balancer.PeersOf(conf.Key()) }
	return e
}

func serverExistsError(upstream, server string) error {
	return admin.Errorf(admin.Conflict, "upstream %q already has server %q", upstream, server)
}

func unknownServerError(upstream, server string) error {
	return admin.Errorf(admin.ServerNotFound, "upstream %q has no server %q", upstream, server)
}

// toError converts an error of the editor to an Error. For an unknown server it lists the existing ones.
func (e *upstreamEditor) toError(err error) *admin.Error {
	out := admin.Errorf(cmp.Or(admin.CodeOf(err), admin.BadParameter), "%v", err)
	if out.Code == admin.ServerNotFound {
		out.Known = append(e.serverAddresses(), e.resolvedAddresses()...)
	}
	return out
}

// addServer returns the change that adds a server.
func (e *upstreamEditor) addServer(args []string) (*state.Batch, error) {
	line, err := e.conf.ParseServer(args)
	if err != nil {
		return nil, err
	}
	if line.HasHostname() && !discovery.IsHostName(line.Host) {
		return nil, fmt.Errorf("invalid host name %q in server address", line.Host)
	}
	if line.HasHostname() && e.conf.Resolver == nil {
		return nil, fmt.Errorf("no resolver defined to resolve %s in upstream %q", line.Host, e.conf.Name)
	}
	s := line.Line()
	target := state.Target{Upstream: e.conf.Key(), ID: overlay.ServerID(e.conf.Key(), &s)}
	e.addedServerID = target.ID
	for _, name := range []string{s.Address, s.Route} {
		if name != "" && target.ID != e.replacedServerID && e.hasServer(target.ID, name) {
			return nil, serverExistsError(e.conf.Name, name)
		}
	}
	steps := state.Batch{&state.AddServer{Target: target, Server: s}}
	if target.ID != e.replacedServerID {
		steps = overlay.ConditionalAddServerBatch(target, &s, &e.committedEdits)
	}
	// If the file of the upstream's "state" directive is empty, adding the first server also marks it as imported into
	// the replicated state, so state files are ignored from now on. A non-empty file still has to be imported.
	if e.conf.State != "" && !e.committedEdits.Seeded && len(e.conf.Servers) == 0 {
		steps = append(steps, &state.MarkStateFileImported{Upstream: e.conf.Key()})
	}
	return &steps, nil
}

// hasServer reports whether the server with this ID has name as its address or route. Servers added at runtime are
// looked up by ID rather than scanned.
func (e *upstreamEditor) hasServer(id state.ServerID, name string) bool {
	if added, ok := e.addedServer(id); ok && (added.Address == name || added.Route == name) {
		return true
	}
	for i := range e.configuredServers() {
		s := e.conf.Servers[i].Line()
		if _, removed := e.committedEdits.Removed.Get(id); !removed && (s.Address == name || s.Route == name) && overlay.ServerID(e.conf.Key(), &s) == id {
			return true
		}
	}
	return false
}

// setParams returns the change that sets a server's parameters.
func (e *upstreamEditor) setParams(name string, args []string) (state.Change, error) {
	params, err := e.conf.ParseEdit(args)
	if err != nil {
		return nil, err
	}
	target, err := e.findServerLine(name)
	if err != nil {
		return nil, err
	}
	c := &state.EditServer{Target: target, Edit: params}
	if added, ok := e.addedServer(target.ID); ok && params.Route != nil {
		added.Route = *params.Route
		c.NewID = overlay.ServerID(e.conf.Key(), &added)
		if c.NewID != target.ID && e.hasServer(c.NewID, added.Route) {
			return nil, serverExistsError(e.conf.Name, added.Route)
		}
	}
	switch {
	case params.Down != nil && *params.Down:
		return e.alsoClearPerAddressStates(c, target.ID, state.AdminStateDown), nil
	case params.Drain != nil && *params.Drain:
		return e.alsoClearPerAddressStates(c, target.ID, state.AdminStateDrain), nil
	}
	return c, nil
}

// changeAddress returns the change that replaces a server with one at a new address, optionally with new parameters.
// The ID stays the same if the server has a route= parameter. With keepState the new server inherits the admin state
// (up, drain or down).
func (e *upstreamEditor) changeAddress(name, address string, args []string, keepState bool) (state.Change, error) {
	target, err := e.findServerLine(name)
	if err != nil {
		return nil, err
	}
	var line config.ServerLine
	e.eachServer(func(s *config.ServerLine, _ bool) {
		if overlay.ServerID(e.conf.Key(), s) == target.ID {
			line = *s
		}
	})
	if args := line.ConfigFileOnlyArgs(); len(args) > 0 {
		return nil, fmt.Errorf("the address of server %q can only be changed in the configuration file, because it has %q", line.Address, args[0])
	}
	if changed, ok := e.committedEdits.Edited.Get(target.ID); ok {
		line.ApplyEdit(&changed.Edit)
	}
	if len(args) > 0 {
		params, err := e.conf.ParseEdit(args)
		if err != nil {
			return nil, err
		}
		line.ApplyEdit(&params)
	}
	e.replacedServerID = target.ID
	parameters := line.NonDefaultParams()
	added, err := e.addServer(append([]string{address}, parameters.Args()...))
	if err != nil {
		return nil, err
	}
	steps := append(state.Batch{&state.RemoveServer{Target: target}}, *added...)
	if old, ok := e.committedEdits.AdminStates.Get(target.ID); ok && keepState {
		line.Address = address
		steps = append(steps, &state.SetAdminState{
			Target: state.Target{Upstream: e.conf.Key(), ID: overlay.ServerID(e.conf.Key(), &line)},
			State:  old.State,
			Reason: old.Reason,
		})
	}
	return &steps, nil
}

// removeServer returns the change that removes a server.
func (e *upstreamEditor) removeServer(name string) (state.Change, error) {
	target, err := e.findServerLine(name)
	if err != nil {
		return nil, err
	}
	return &state.RemoveServer{Target: target}, nil
}

// findUniqueServer returns the server with the given name, which must be unique.
func (e *upstreamEditor) findUniqueServer(name string) (state.Target, error) {
	found := e.findServers(name)
	switch len(found) {
	case 0:
		return state.Target{}, unknownServerError(e.conf.Name, name)
	case 1:
		return found[0], nil
	}
	return state.Target{}, fmt.Errorf("upstream %q has %d servers with the address %q; identify one by its route", e.conf.Name, len(found), name)
}

// findServers returns the servers that match name: an address, a route, or ServerIDPrefix plus an ID. If none does, it retries
// with the default port added or removed.
func (e *upstreamEditor) findServers(name string) []state.Target {
	if id, ok := strings.CutPrefix(name, ServerIDPrefix); ok {
		return e.filterServers(func(s *config.ServerLine) bool { return FormatServerID(overlay.ServerID(e.conf.Key(), s)) == id })
	}
	list := e.filterServers(func(s *config.ServerLine) bool { return s.Address == name || s.Route == name })
	if len(list) > 0 {
		return list
	}
	bare, hadPort := strings.CutSuffix(name, ":80")
	withPort := name + ":80"
	return e.filterServers(func(s *config.ServerLine) bool { return (hadPort && s.Address == bare) || s.Address == withPort })
}

// filterServers returns the servers that satisfy match, without duplicates.
func (e *upstreamEditor) filterServers(match func(*config.ServerLine) bool) (list []state.Target) {
	e.eachServer(func(s *config.ServerLine, configured bool) {
		if !match(s) && !(configured && e.matchesAfterRouteOverride(*s, match)) {
			return
		}
		t := state.Target{Upstream: e.conf.Key(), ID: overlay.ServerID(e.conf.Key(), s), InConfig: configured}
		if !slices.ContainsFunc(list, func(o state.Target) bool { return o.ID == t.ID }) {
			list = append(list, t)
			e.lastMatchedAddress = s.Address
			if configured {
				e.lastMatchedLine = map[state.ServerID]config.ServerLine{t.ID: *s}
			}
		}
	})
	return list
}

// matchesAfterRouteOverride reports whether server line s satisfies match once its route parameter is replaced by the one
// set at runtime. The API and "weir upstream list" show that route and the ID derived from it.
func (e *upstreamEditor) matchesAfterRouteOverride(s config.ServerLine, match func(*config.ServerLine) bool) bool {
	changed, ok := e.committedEdits.Edited.Get(overlay.ServerID(e.conf.Key(), &s))
	if !ok || changed.Edit.Route == nil {
		return false
	}
	s.Route = *changed.Edit.Route
	return match(&s)
}

// eachServer calls f for the configured servers that were not removed, then for those added at runtime.
func (e *upstreamEditor) eachServer(f func(s *config.ServerLine, configured bool)) {
	removed := map[state.ServerID]bool{}
	e.committedEdits.Removed.Each(func(id state.ServerID, _ state.RemovedServer) { removed[id] = true })
	for i := range e.configuredServers() {
		if s := e.conf.Servers[i].Line(); len(removed) == 0 || !removed[overlay.ServerID(e.conf.Key(), &s)] {
			f(&s, true)
		}
	}
	for _, a := range e.committedEdits.Added.All() {
		f(&a.Server, false)
	}
}

// serverAddresses returns the distinct server addresses.
func (e *upstreamEditor) serverAddresses() (list []string) {
	seen := map[string]bool{}
	e.eachServer(func(s *config.ServerLine, _ bool) {
		if !seen[s.Address] {
			seen[s.Address] = true
			list = append(list, s.Address)
		}
	})
	return list
}

// configuredServers returns the upstream's server lines from the configuration, or nil once its state file has been
// imported into the replicated state.
func (e *upstreamEditor) configuredServers() []config.UpstreamServer {
	if e.conf.State != "" && e.committedEdits.Seeded {
		return nil
	}
	return e.conf.Servers
}

// addedServer returns a server that was added at runtime.
func (e *upstreamEditor) addedServer(id state.ServerID) (config.ServerLine, bool) {
	a, ok := e.committedEdits.Added.Get(id)
	return a.Server, ok
}
