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

// This file hands what a process knows of its zones to the one that takes its
// place, so that nobody notices the change. It is a stream of encoding/gob: a
// piece says of which kind and zone the value behind it is. A kind that means
// something else than before gets another name, and what is not known is passed
// over: so either process may be the newer one.

// piece stands before each value.
type piece struct{ Kind, Zone string }

const (
	learnedSessions = "sessions"
	lastPiece       = "end" // behind which nothing comes
)

// untold is for how long before a change of processes other nodes may not have
// heard what sessions the first one learned.
const untold = 30 * time.Second

// kind is a kind of piece, and who saves and loads it.
type kind struct {
	name string
	save func(put func(zone string, value any) error) error
	load func(zone string, take func(value any) error) error
}

// pieces is what zones save in pieces, and load.
func pieces[K ~string, Z, S any](name string, zones map[K]Z, save func(Z) iter.Seq[S], load func(Z, S)) kind {
	return kind{name, func(put func(string, any) error) error {
		for zone, z := range zones {
			for saved := range save(z) {
				if err := put(string(zone), saved); err != nil {
					return err
				}
			}
		}
		return nil
	}, func(zone string, take func(any) error) error {
		var saved S
		err := take(&saved)
		if z, known := zones[K(zone)]; known && err == nil {
			load(z, saved)
		}
		return err
	}}
}

// whole is what zones save in one piece, and load.
func whole[K ~string, Z, S any](name string, zones map[K]Z, save func(Z) S, load func(Z, S)) kind {
	return pieces(name, zones, func(z Z) iter.Seq[S] { return func(yield func(S) bool) { yield(save(z)) } }, load)
}

// kinds lists what is handed over, in this order.
func (b *Balancer) kinds(g *generation) []kind {
	now := time.Now()
	zero := now.UnixNano() - wire.Now() // when the clock stood at 0
	limits := func(name string, zones limit.Zones) []kind {
		return []kind{
			whole(name+" counts", zones, func(z *limit.Zone) []uint64 { n := z.Tally().Counts(); return n[:] }, func(z *limit.Zone, n []uint64) { z.Tally().Add(n) }),
			pieces(name, zones, func(z *limit.Zone) iter.Seq[[]byte] { return z.Save(zero / int64(time.Millisecond)) },
				func(z *limit.Zone, saved []byte) { z.Load(saved, zero/int64(time.Millisecond)) }),
		}
	}
	list := []kind{
		whole("clients", map[string]*front.Front{"": b.front}, (*front.Front).Save, (*front.Front).Load),
		whole("ticket keys", map[string]*cert.TicketKeys{"": b.tickets}, (*cert.TicketKeys).Save, (*cert.TicketKeys).Load),
		whole("server zone", g.serverZones, (*statuszone.Zone).Save, (*statuszone.Zone).Load),
		whole("location zone", g.locationZones, (*statuszone.Zone).Save, (*statuszone.Zone).Load),
		whole("stream zone", g.streamZones, (*statuszone.Zone).Save, (*statuszone.Zone).Load),
		whole("pairs", g.pairs, (*keyval.Zone).All, (*keyval.Zone).Load),
		whole("checks", g.upstreams, func(u *upstreamState) []health.Saved { return b.checker.Save(u.upstream.Key()) },
			func(u *upstreamState, saved []health.Saved) { b.checker.Load(saved) }),
		whole("upstream", g.upstreams, func(u *upstreamState) upstream.Saved { return u.upstream.Save(zero) },
			func(u *upstreamState, saved upstream.Saved) { u.upstream.Load(saved, zero) }),
		pieces(learnedSessions, g.sessions, func(s *sessionZone) iter.Seq[[]byte] { return s.table.Save() },
			func(s *sessionZone, saved []byte) { s.table.Load(saved, now.Add(-untold).UnixNano(), now.UnixNano()) }),
	}
	list = append(list, limits("limit", g.limits)...)
	list = append(list, limits("stream limit", g.streamLimits)...)
	return append(list,
		whole("cache counts", g.caches.zones, func(z *cacheZone) []cache.Count { return z.Counts() }, func(z *cacheZone, n []cache.Count) { z.AddCounts(n) }),
		pieces("cache", g.caches.zones, func(z *cacheZone) iter.Seq[[]byte] { return z.Save() }, func(z *cacheZone, saved []byte) { z.Load(saved) }))
}

// HandOver writes what a successor process is to know of the zones: health of
// servers, learned sessions, limits, what the cache holds, ticket keys, counters.
func (b *Balancer) HandOver(w io.Writer) error {
	out := gob.NewEncoder(w)
	if g := b.current.Load(); g != nil {
		for _, e := range b.kinds(g) {
			err := e.save(func(zone string, value any) error {
				return errors.Join(out.Encode(piece{e.name, zone}), out.Encode(value))
			})
			if err != nil {
				return fmt.Errorf("handing over %s: %w", e.name, err)
			}
		}
	}
	return out.Encode(piece{Kind: lastPiece})
}

// FollowUp goes on where HandOver has ended, until ctx does: it writes what this
// process still learns of sessions, each time for one more TakeOver. It is for a
// new process of a version without replication (replica.go).
func (b *Balancer) FollowUp(ctx context.Context, w io.Writer) error {
	g := b.current.Load()
	if g == nil {
		return nil
	}
	b.learning.followed.Store(true)
	defer g.takeSessions(b.learning)
	defer b.learning.followed.Store(false)
	news := make(chan struct{}, 1)
	for _, s := range g.sessions {
		s.table.Share(func(int) { knock(news) })
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-news:
		}
		out := gob.NewEncoder(w)
		for zone, s := range g.sessions {
			if saved := s.table.SaveNews(); len(saved) > 0 {
				if err := errors.Join(out.Encode(piece{learnedSessions, zone}), out.Encode(saved)); err != nil {
					return err
				}
			}
		}
		if err := out.Encode(piece{Kind: lastPiece}); err != nil {
			return err
		}
	}
}

// TakeOver reads what HandOver of the process before this one has written, and no
// further, into the zones of the configuration in force. Zones that it does not
// have, and kinds that are newer than this program, are passed over. On an error
// what could be read has been taken over.
func (b *Balancer) TakeOver(r io.Reader) error {
	g := b.current.Load()
	if g == nil {
		return errors.New("no configuration is in force")
	}
	known := map[string]kind{}
	for _, e := range b.kinds(g) {
		known[e.name] = e
	}
	from := &unbuffered{r: r}
	in := gob.NewDecoder(from)
	for failed := error(nil); ; {
		var p piece
		if err := in.Decode(&p); err != nil {
			return errors.Join(failed, err)
		}
		if p.Kind == lastPiece {
			return failed
		}
		take := in.Decode
		e, ok := known[p.Kind]
		if !ok {
			e.load = func(_ string, take func(any) error) error { return take(nil) }
		}
		if err := e.load(p.Zone, take); err != nil {
			failed = errors.Join(failed, fmt.Errorf("taking over %s %q: %w", p.Kind, p.Zone, err))
			if from.err != nil {
				return failed
			}
		}
	}
}

// unbuffered lets gob read no more than it needs, and keeps the error of reading.
type unbuffered struct {
	r   io.Reader
	err error
}

func (u *unbuffered) Read(p []byte) (int, error) {
	n, err := u.r.Read(p)
	u.err = err
	return n, err
}

// ReadByte is what gob looks for: without it, it would read ahead.
func (u *unbuffered) ReadByte() (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(u, b[:])
	return b[0], err
}
