package upstream

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
)

// With drain_removed, a server that an answer no longer lists stays in the pool as a terminating peer. Such peers follow all
// others in their group, and take no part in the choice of a server for a new client.

// maxRemovedServers limits the removed servers that are kept for one name or service. The oldest are dropped first.
const maxRemovedServers = 1024

// RemovedServer is an address that service discovery no longer lists. Its JSON form is stored (docs/internals/formats.md).
type RemovedServer struct {
	Target    string         `json:"target,omitempty"` // the SRV target
	Addr      netip.AddrPort `json:"addr"`             // the port is 0 if the server line supplies it
	Backup    bool           `json:"backup,omitempty"` // another SRV record had a lower priority value
	Locality  string         `json:"locality,omitempty"`
	OtherAddr netip.Addr     `json:"other_addr,omitzero"` // as in config.Record
	RemovedAt int64          `json:"removed_at"`          // in Unix milliseconds, because other nodes and processes share it
}

func (r *RemovedServer) deadline(period time.Duration) time.Time {
	return time.UnixMilli(r.RemovedAt).Add(period)
}

// removedAfter returns the removed servers of q for the case that its answer is replaced.
func (s *poolInputs) removedAfter(q config.Question, answer []config.Record) []RemovedServer {
	if s.cfg.DrainRemoved == 0 {
		return nil
	}
	now := time.Now()
	list := slices.Clone(s.removedServers[q])
	before := s.dnsAnswers[q]
	for _, r := range before {
		for _, addr := range r.Addrs {
			list = append(list, RemovedServer{
				Target:    r.Target,
				Addr:      netip.AddrPortFrom(addr, r.Port),
				Backup:    r.Priority != before[0].Priority,
				Locality:  r.Locality,
				OtherAddr: r.OtherAddr,
				RemovedAt: now.UnixMilli(),
			})
		}
	}
	return s.filterRemoved(list, answer, now)
}

// filterRemoved returns list without the servers that answer lists, that have expired, or that repeat an earlier element.
func (s *poolInputs) filterRemoved(list []RemovedServer, answer []config.Record, now time.Time) (kept []RemovedServer) {
	type key struct {
		target string
		addr   netip.AddrPort
	}
	seen := map[key]bool{}
	for _, r := range answer {
		for _, addr := range r.Addrs {
			seen[key{r.Target, netip.AddrPortFrom(addr, r.Port)}] = true
		}
	}
	for _, r := range list {
		k := key{r.Target, r.Addr}
		if !seen[k] && r.Addr.IsValid() && now.Before(r.deadline(s.cfg.DrainRemoved)) {
			kept = append(kept, r)
		}
		seen[k] = true
	}
	return kept[max(0, len(kept)-maxRemovedServers):]
}

func (s *poolInputs) setRemoved(q config.Question, list []RemovedServer) {
	if len(list) == 0 {
		delete(s.removedServers, q)
		return
	}
	if s.removedServers == nil {
		s.removedServers = map[config.Question][]RemovedServer{}
	}
	s.removedServers[q] = list
}

// appendRemoved appends the removed servers of a line, each with the identity that it had while it was listed.
func (s *poolInputs) appendRemoved(out []Server, line *Server) []Server {
	for _, r := range s.removedServers[line.DNSQuery] {
		if r.Backup && !line.usesLaterPriorities(s.cfg.Method.AllowsBackup()) {
			continue // the record never was a server
		}
		record := config.Record{Target: r.Target, Port: r.Addr.Port(), Addrs: []netip.Addr{r.Addr.Addr()}, Locality: r.Locality, OtherAddr: r.OtherAddr}
		server := line.expandDNSRecords(s.cfg.Key, []config.Record{record}, false)[0]
		server.Backup = line.Backup || r.Backup
		server.Terminating = true
		server.drainDeadline = r.deadline(s.cfg.DrainRemoved).UnixMilli()
		out = append(out, server)
	}
	return out
}

// RemovedServers returns the servers of q that Config.DrainRemoved keeps. The result is read-only.
func (u *Upstream) RemovedServers(q config.Question) []RemovedServer {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.inputs.removedServers[q]
}

// SetRemovedServers replaces the servers of q that Config.DrainRemoved keeps. It ignores those that are listed, expired or
// repeated. On error nothing changes.
func (u *Upstream) SetRemovedServers(q config.Question, list []RemovedServer) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.inputs.cfg.DrainRemoved == 0 || !slices.Contains(u.inputs.dnsQueries(), q) {
		return nil
	}
	return u.replaceRemoved(q, list, time.Now())
}

// replaceRemoved implements SetRemovedServers. u.mu must be held.
func (u *Upstream) replaceRemoved(q config.Question, list []RemovedServer, now time.Time) error {
	before := u.inputs.removedServers[q]
	list = u.inputs.filterRemoved(list, u.inputs.dnsAnswers[q], now)
	if slices.Equal(before, list) {
		return nil
	}
	u.inputs.setRemoved(q, list)
	next, err := u.inputs.buildPool(u.Pool())
	if err != nil {
		u.inputs.setRemoved(q, before)
		return err
	}
	u.swapPool(next)
	return nil
}

// ExpireRemovedServers drops the removed servers whose Config.DrainRemoved has passed. It visits only upstreams that have some.
func (t *Table) ExpireRemovedServers(now time.Time) (err error) {
	t.writeMu.Lock() // Commit must not retire an upstream meanwhile
	defer t.writeMu.Unlock()
	for _, u := range t.withRemovedServers.Filter((*Upstream).hasRemovedServers) {
		err = errors.Join(err, u.expireRemoved(now))
	}
	return err
}

func (u *Upstream) hasRemovedServers() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.inputs.removedServers) > 0 && !u.isRemoved.Load()
}

func (u *Upstream) expireRemoved(now time.Time) (err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	isExpired := func(r RemovedServer) bool { return !now.Before(r.deadline(u.inputs.cfg.DrainRemoved)) }
	for q, list := range u.inputs.removedServers {
		if slices.ContainsFunc(list, isExpired) {
			err = errors.Join(err, u.replaceRemoved(q, list, now))
		}
	}
	return err
}

// IsUnlisted reports whether only Config.DrainRemoved keeps the peer.
func (p *Peer) IsUnlisted() bool { return p.drainDeadline != 0 }

// listedPeers returns the group's peers without those that only Config.DrainRemoved keeps. g may be nil.
func (g *peerGroup) listedPeers() []Peer {
	if g == nil {
		return nil
	}
	n := len(g.peers)
	for n > 0 && g.peers[n-1].IsUnlisted() {
		n--
	}
	return g.peers[:n]
}
