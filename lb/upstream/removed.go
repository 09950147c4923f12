package upstream

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
)

// With drain_removed, or if DNS lists only a part of the servers at a time, a server that an answer no longer lists stays in the pool as a
// terminating peer. Such peers follow all others in their group, and take no part in the choice of a server for a new client.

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

// drainTime returns how long a server that the answer to q no longer lists is kept.
func (s *poolInputs) drainTime(q config.Question) time.Duration {
	return cmp.Or(s.cfg.DrainRemoved, s.omittedDrainTimes[q])
}

// removedAfter returns the removed servers of q for the case that its answer is replaced.
func (s *poolInputs) removedAfter(q config.Question, answer []config.Record) []RemovedServer {
	if s.drainTime(q) == 0 {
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
	return s.filterRemoved(q, list, answer, now)
}

// filterRemoved returns list without the servers that answer lists, that have expired, or that repeat an earlier element.
func (s *poolInputs) filterRemoved(q config.Question, list []RemovedServer, answer []config.Record, now time.Time) (kept []RemovedServer) {
	if len(answer) == 0 && s.cfg.DrainRemoved == 0 { // an empty answer is never partial
		return nil
	}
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
		if !seen[k] && r.Addr.IsValid() && now.Before(r.deadline(s.drainTime(q))) {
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
		record := config.Record{Target: r.Target, Port: r.Addr.Port(), Addrs: []netip.Addr{r.Addr.Addr()}, Locality: r.Locality, OtherAddr: r.OtherAddr}
		server := line.expandDNSRecords(s.cfg.Key, []config.Record{record})[0]
		server.Backup = line.Backup || r.Backup
		server.Terminating = true
		server.drainDeadline = r.deadline(s.drainTime(line.DNSQuery)).UnixMilli()
		out = append(out, server)
	}
	return out
}

// KeepOmitted sets how long the servers that the answers to q omit are kept without Config.DrainRemoved.
func (u *Upstream) KeepOmitted(q config.Question, drainTime time.Duration) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	s := &u.inputs
	if s.omittedDrainTimes[q] == drainTime || !slices.Contains(s.dnsQueries(), q) {
		return nil
	}
	if s.omittedDrainTimes == nil {
		s.omittedDrainTimes = map[config.Question]time.Duration{}
	}
	s.omittedDrainTimes[q] = drainTime
	s.pruneDNSAnswers()
	next, err := s.buildPool(u.Pool())
	if err == nil {
		u.swapPool(next)
	}
	return err
}

// RemovedServers returns the servers of q that are kept although they are not listed. The result is read-only.
func (u *Upstream) RemovedServers(q config.Question) []RemovedServer {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.inputs.removedServers[q]
}

// SetRemovedServers replaces the result of RemovedServers. It ignores those that are listed, expired or
// repeated. On error nothing changes.
func (u *Upstream) SetRemovedServers(q config.Question, list []RemovedServer) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.inputs.drainTime(q) == 0 || !slices.Contains(u.inputs.dnsQueries(), q) {
		return nil
	}
	return u.replaceRemoved(q, list, time.Now())
}

// replaceRemoved implements SetRemovedServers. u.mu must be held.
func (u *Upstream) replaceRemoved(q config.Question, list []RemovedServer, now time.Time) error {
	before := u.inputs.removedServers[q]
	list = u.inputs.filterRemoved(q, list, u.inputs.dnsAnswers[q], now)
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

// ExpireRemovedServers drops the removed servers whose time has passed. It visits only upstreams that have some.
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
	for q, list := range u.inputs.removedServers {
		isExpired := func(r RemovedServer) bool { return !now.Before(r.deadline(u.inputs.drainTime(q))) }
		if slices.ContainsFunc(list, isExpired) {
			err = errors.Join(err, u.replaceRemoved(q, list, now))
		}
	}
	return err
}

// IsUnlisted reports whether the peer is kept although discovery does not list it.
func (p *Peer) IsUnlisted() bool { return p.drainDeadline != 0 }

// listedPeers returns the group's peers without the unlisted ones. g may be nil.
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
