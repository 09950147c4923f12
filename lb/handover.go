package lb

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/front"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// This file transfers zone state to the new process during an upgrade, so that clients notice no change. The format is
// a gob stream in which each value is preceded by a header with its kind and zone. A kind whose meaning changes gets a
// new name, and unknown kinds are skipped, so either process may be the newer version.

// recordHeader precedes each value.
type recordHeader struct{ Kind, Zone string }

const (
	kindSessions = "sessions"
	kindEnd      = "end" // terminates the stream
)

// unsyncedWindow is how far back from an upgrade the old process's learned sessions may not have reached other nodes.
const unsyncedWindow = 30 * time.Second

// stateKind is one kind of record, with the functions that save and load it.
type stateKind struct {
	name string
	save func(encode func(zone string, value any) error) error
	load func(zone string, decode func(value any) error) error
}

// chunkedState returns the stateKind for zones that save their state in chunks.
func chunkedState[K ~string, Z, S any](name string, zones map[K]Z, save func(Z) iter.Seq[S], load func(Z, S)) stateKind {
	return stateKind{name, func(encode func(string, any) error) error {
		for zone, z := range zones {
			for saved := range save(z) {
				if err := encode(string(zone), saved); err != nil {
					return err
				}
			}
		}
		return nil
	}, func(zone string, decode func(any) error) error {
		var saved S
		err := decode(&saved)
		if z, known := zones[K(zone)]; known && err == nil {
			load(z, saved)
		}
		return err
	}}
}

// singleState returns the stateKind for zones that save their state as one value.
func singleState[K ~string, Z, S any](name string, zones map[K]Z, save func(Z) S, load func(Z, S)) stateKind {
	return chunkedState(name, zones, func(z Z) iter.Seq[S] { return func(yield func(S) bool) { yield(save(z)) } }, load)
}

// stateKinds lists the state to transfer, in order.
func (b *Balancer) stateKinds(g *generation) []stateKind {
	now := time.Now()
	clockBase := now.UnixNano() - wire.Now() // Unix time at which wire.Now was 0
	limits := func(name string, zones limit.Zones) []stateKind {
		return []stateKind{
			singleState(name+" counts", zones, func(z *limit.Zone) []uint64 { n := z.Tally().Counts(); return n[:] }, func(z *limit.Zone, n []uint64) { z.Tally().Add(n) }),
			chunkedState(name, zones, func(z *limit.Zone) iter.Seq[[]byte] { return z.Save(clockBase / int64(time.Millisecond)) },
				func(z *limit.Zone, saved []byte) { z.Load(saved, clockBase/int64(time.Millisecond)) }),
		}
	}
	list := []stateKind{
		singleState("clients", map[string]*front.Front{"": b.front}, (*front.Front).Save, (*front.Front).Load),
		singleState("ticket keys", map[string]*cert.TicketKeys{"": b.tickets}, (*cert.TicketKeys).Save, (*cert.TicketKeys).Load),
		singleState("server zone", g.serverZones, (*statuszone.Zone).Save, (*statuszone.Zone).Load),
		singleState("location zone", g.locationZones, (*statuszone.Zone).Save, (*statuszone.Zone).Load),
		singleState("stream zone", g.streamZones, (*statuszone.Zone).Save, (*statuszone.Zone).Load),
		singleState("pairs", g.keyvals, (*keyval.Zone).All, (*keyval.Zone).Load),
		singleState("checks", g.upstreams, func(u *upstreamState) []health.Saved { return b.checker.Save(u.upstream.Key()) },
			func(u *upstreamState, saved []health.Saved) { b.checker.Load(saved) }),
		singleState("upstream", g.upstreams, func(u *upstreamState) upstream.Saved { return u.upstream.Save(clockBase) },
			func(u *upstreamState, saved upstream.Saved) { u.upstream.Load(saved, clockBase) }),
		chunkedState(kindSessions, g.sessions, func(s *sessionZone) iter.Seq[[]byte] { return s.table.Save() },
			func(s *sessionZone, saved []byte) {
				s.table.Load(saved, now.Add(-unsyncedWindow).UnixNano(), now.UnixNano())
			}),
	}
	list = append(list, limits("limit", g.limits)...)
	list = append(list, limits("stream limit", g.streamLimits)...)
	return append(list,
		singleState("cache counts", g.caches.zones, func(z *cacheZone) []cache.Count { return z.Counts() }, func(z *cacheZone, n []cache.Count) { z.AddCounts(n) }),
		chunkedState("cache", g.caches.zones, func(z *cacheZone) iter.Seq[[]byte] { return z.Save() }, func(z *cacheZone, saved []byte) { z.Load(saved) }))
}

// SaveState writes the zone state for a new process: server health, learned sessions, limits, the cache index, ticket
// keys and counters.
func (b *Balancer) SaveState(w io.Writer) error {
	out := gob.NewEncoder(w)
	if g := b.current.Load(); g != nil {
		for _, e := range b.stateKinds(g) {
			err := e.save(func(zone string, value any) error {
				return errors.Join(out.Encode(recordHeader{e.name, zone}), out.Encode(value))
			})
			if err != nil {
				return fmt.Errorf("handing over %s: %w", e.name, err)
			}
		}
	}
	return out.Encode(recordHeader{Kind: kindEnd})
}

// ForwardSessions continues after SaveState until ctx is done. It writes the sessions that this process still learns,
// in batches that each need one LoadState call. It serves new processes of a version without replication (replica.go).
func (b *Balancer) ForwardSessions(ctx context.Context, w io.Writer) error {
	g := b.current.Load()
	if g == nil {
		return nil
	}
	b.publisher.forwarding.Store(true)
	defer g.configureSessions(b.publisher)
	defer b.publisher.forwarding.Store(false)
	updated := make(chan struct{}, 1)
	for _, s := range g.sessions {
		s.table.TrackUpdates(func(int) { trySignal(updated) })
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-updated:
		}
		out := gob.NewEncoder(w)
		for zone, s := range g.sessions {
			if saved := s.table.SaveUpdates(); len(saved) > 0 {
				if err := errors.Join(out.Encode(recordHeader{kindSessions, zone}), out.Encode(saved)); err != nil {
					return err
				}
			}
		}
		if err := out.Encode(recordHeader{Kind: kindEnd}); err != nil {
			return err
		}
	}
}

// LoadState reads the output of the old process's SaveState, and nothing beyond it, into the zones of the active
// configuration. It skips unknown zones and kinds added by newer versions. On error, whatever could be read has been
// loaded.
func (b *Balancer) LoadState(r io.Reader) error {
	g := b.current.Load()
	if g == nil {
		return errors.New("no configuration is in force")
	}
	known := map[string]stateKind{}
	for _, e := range b.stateKinds(g) {
		known[e.name] = e
	}
	from := &unbufferedReader{r: r}
	in := gob.NewDecoder(from)
	for loadErr := error(nil); ; {
		var p recordHeader
		if err := in.Decode(&p); err != nil {
			return errors.Join(loadErr, err)
		}
		if p.Kind == kindEnd {
			return loadErr
		}
		decode := in.Decode
		e, ok := known[p.Kind]
		if !ok {
			e.load = func(_ string, decode func(any) error) error { return decode(nil) }
		}
		if err := e.load(p.Zone, decode); err != nil {
			loadErr = errors.Join(loadErr, fmt.Errorf("taking over %s %q: %w", p.Kind, p.Zone, err))
			if from.err != nil {
				return loadErr
			}
		}
	}
}

// unbufferedReader keeps gob from reading ahead and records the last read error.
type unbufferedReader struct {
	r   io.Reader
	err error
}

func (u *unbufferedReader) Read(p []byte) (int, error) {
	n, err := u.r.Read(p)
	u.err = err
	return n, err
}

// ReadByte implements io.ByteReader; without it gob would add a buffer and read ahead.
func (u *unbufferedReader) ReadByte() (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(u, b[:])
	return b[0], err
}
