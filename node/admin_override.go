package node

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// serverNames maps IDs to the names of servers and addresses. The replicated state has only the IDs of most.
type serverNames map[consensus.ServerID]string

// namesFromHistory returns the names that past changes recorded, including those of lines that the file no longer has.
func namesFromHistory(history []consensus.HistoryEntry) serverNames {
	names := serverNames{}
	for i := range history {
		if p := &history[i]; len(p.Servers) == 1 && p.Server != "" {
			names[p.Servers[0].ID] = p.Server
		}
	}
	return names
}

// serverNames returns all names that this node knows for the upstreams with runtime changes.
func (c *cluster) serverNames() serverNames {
	names := namesFromHistory(c.consensus.Load().History())
	c.state().Upstreams(func(key config.UpstreamKey, _ consensus.Edits) {
		for _, p := range c.syncer.balancer.PeersOf(key) {
			if p.AdminID != p.Line {
				names[consensus.ServerID(p.AdminID)] = p.Text
			}
		}
	})
	return names
}

// lookup returns the name of a server with the runtime changes a, or its ID in the form that commands accept.
func (n serverNames) lookup(id consensus.ServerID, a *consensus.ServerOverrides) string {
	if a.Added != nil {
		return a.Added.Address
	}
	return cmp.Or(a.Address, n[id], control.IDPrefix+control.HexID(id))
}

// runtimeChanges lists the runtime changes in s. compareWithFile completes them.
func runtimeChanges(s *consensus.State, names serverNames) (list []control.Override) {
	s.Upstreams(func(key config.UpstreamKey, e consensus.Edits) {
		for _, id := range e.IDs() {
			a := e.Overrides(id)
			o := control.Override{Upstream: string(key), Server: names.lookup(id, &a), ID: control.HexID(id), Added: a.Added != nil, Removed: a.Removed, Order: string(a.Order)}
			if a.Added != nil {
				written := a.Added.NonDefaultParams()
				o.Parameters = written.Args()
			}
			if a.Edit != nil {
				o.Parameters = append(o.Parameters, a.Edit.Args()...)
			}
			list = append(list, o)
		}
	})
	return list
}

// compareWithFile adds to each runtime change what a configuration has for the server, and sorts them.
func compareWithFile(changes []control.Override, upstreams []*config.Upstream) []control.Override {
	byKey, lines := map[string]*config.Upstream{}, map[string]*config.UpstreamServer{}
	for _, o := range changes {
		byKey[o.Upstream] = nil
	}
	for _, u := range upstreams {
		if _, changed := byKey[string(u.Key())]; !changed || u.Zone == "" {
			continue
		}
		byKey[string(u.Key())] = u
		for i := range u.Servers {
			line := u.Servers[i].Line()
			lines[control.HexID(serverID(u.Key(), &line))] = &u.Servers[i]
		}
	}
	list := []control.Override{}
	for _, o := range changes {
		u, line := byKey[o.Upstream], lines[o.ID]
		o.File, o.Position, o.Inactive = "", "", false
		switch {
		case u == nil:
			o.Inactive = true
		case u.State != "" && (o.Added || line != nil):
			continue // a state file follows runtime changes
		case line != nil:
			written := line.Line()
			o.Server, o.Position = line.Address, line.Pos.String()
			o.File = strings.TrimSpace(string(config.AppendServer(nil, &written)))
		default:
			o.Inactive = !o.Added && !isAddressState(&o, u)
		}
		list = append(list, o)
	}
	slices.SortFunc(list, func(a, b control.Override) int {
		return cmp.Or(cmp.Compare(a.Upstream, b.Upstream), cmp.Compare(a.Server, b.Server), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// isAddressState reports whether o is the admin state of an address that a host name in u may resolve to.
func isAddressState(o *control.Override, u *config.Upstream) bool {
	_, err := netip.ParseAddrPort(o.Server)
	return err == nil && !o.Removed && o.Parameters == nil && o.ID == control.HexID(upstream.NewServerID(u.Key(), o.Server)) &&
		(u.Resolver != nil || slices.ContainsFunc(u.Servers, func(s config.UpstreamServer) bool { return s.IsName() }))
}

// Overrides implements control.Admin.
func (o *adminService) Overrides() []control.Override {
	return compareWithFile(runtimeChanges(o.cluster.state(), o.cluster.serverNames()), o.balancer.UpstreamConfigs())
}

// logOverrides logs the runtime changes that override a configuration.
func (c *cluster) logOverrides(cfg *config.Config) {
	for _, line := range overrideWarnings(compareWithFile(runtimeChanges(c.state(), c.serverNames()), cfg.Upstreams())) {
		c.log.Logf(errorlog.Warn, 0, "%s", line)
	}
}

func overrideWarnings(list []control.Override) []string {
	lines := control.DescribeOverrides(list)
	for i := range lines {
		lines[i] = "runtime change overrides the configuration: " + lines[i]
	}
	if len(lines) > 0 {
		lines = append(lines, control.ResetHint)
	}
	return lines
}

// overridesTimeout bounds how long -t and -s reload wait for the list.
const overridesTimeout = 2 * time.Second

// printOverrides warns on stderr of the runtime changes that override cfg: those of the running weir, or else those that the
// next start would find in the data directory.
func (j *nodeLogger) printOverrides(cfg *config.Config) {
	if !slices.ContainsFunc(cfg.Upstreams(), func(u *config.Upstream) bool { return u.Zone != "" }) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), overridesTimeout)
	defer cancel()
	changes, err := (&control.Client{Path: controlPath(cfg)}).Overrides(ctx)
	if err != nil && cfg.Data != "" {
		if s, history, err := consensus.ReadStored(cfg.Data); err == nil {
			changes = runtimeChanges(s, namesFromHistory(history))
		}
	}
	for _, line := range overrideWarnings(compareWithFile(changes, cfg.Upstreams())) {
		j.printf("[warn] %s", line)
	}
}

// Reset implements control.Admin.
func (o *adminService) Reset(ctx context.Context, w control.WriteOptions, name, server string) (done control.ResetOutcome, err error) {
	done.Reset = []control.Override{}
	for more := true; more; w.RequestID = control.NewRequestID() {
		var batch []control.Override
		command := consensus.Command{}
		outcome, err := o.planAndPropose(ctx, w, &command, func() (consensus.Change, error) {
			s := o.cluster.state()
			e, list, err := o.resettable(s, name, server)
			if err != nil {
				return nil, err
			}
			batch, more = list[:min(len(list), consensus.MaxServersPerChange)], len(list) > consensus.MaxServersPerChange
			command.Note = consensus.Note{Why: w.Reason, Action: "reset"}
			if len(batch) == 1 {
				command.Note.Server = batch[0].Server
			}
			return e.reset(batch), nil
		})
		if err != nil {
			return done, err
		}
		done.Outcome, done.Reset = outcome, append(done.Reset, batch...)
		more = more && outcome.Note == "" // else this node does not see its own changes
	}
	return done, nil
}

// resettable returns the overrides of an upstream, or of one of its servers or addresses. The upstream need not be configured
// any more.
func (o *adminService) resettable(s *consensus.State, name, server string) (*upstreamEditor, []control.Override, error) {
	list := slices.DeleteFunc(o.Overrides(), func(c control.Override) bool { return c.Upstream != name })
	conf, err := o.findUpstream(name)
	if err != nil && len(list) == 0 {
		return nil, nil, err
	}
	e := &upstreamEditor{conf: cmp.Or(conf, &config.Upstream{}), peers: func() []*upstream.Peer { return o.balancer.PeersOf(config.UpstreamKey(name)) }}
	e.edits, _ = s.Upstream(config.UpstreamKey(name))
	if server == "" {
		return e, list, nil
	}
	ids := e.idsNamed(server)
	list = slices.DeleteFunc(list, func(c control.Override) bool {
		return !ids[c.ID] && c.Server != canonicalAddress(server) && c.Server != server && control.IDPrefix+c.ID != server
	})
	if len(list) == 0 && len(ids) == 0 {
		return nil, nil, editFailure(e, &noServerError{name, server})
	}
	return e, list, nil
}

// idsNamed returns the IDs, in hexadecimal, of the lines with a name and of their addresses, or of the address with that name.
// Lines that were removed at runtime count.
func (e *upstreamEditor) idsNamed(name string) map[string]bool {
	all := *e
	all.edits.Removed = nil
	ids, peers := map[string]bool{}, e.peersAt(name)
	for _, t := range all.find(name) {
		ids[control.HexID(t.ID)] = true
		peers = append(peers, e.addressesOf(t.ID)...)
	}
	for _, p := range peers {
		ids[control.HexID(p.AdminID)] = true
	}
	return ids
}

// reset returns the change that removes overrides, which are all of one upstream.
func (e *upstreamEditor) reset(list []control.Override) consensus.Change {
	steps := consensus.Batch{}
	wanted := map[string]config.UpstreamKey{}
	for _, o := range list {
		wanted[o.ID] = config.UpstreamKey(o.Upstream)
	}
	for _, id := range e.edits.IDs() {
		if key, ok := wanted[control.HexID(id)]; ok {
			steps = append(steps, e.edits.Reset(consensus.Target{Upstream: key, ID: id})...)
		}
	}
	return &steps
}
