// Package rolls is the cluster's side of "weir upstream roll". The command runs on the caller's machine and reports its progress; the
// cluster keeps the last report of each upstream, shows it, and routes clients by it.
//
//	routes.go    the operations
//	document.go  a report as a replicated document
//	events.go    the events for a report
//	traffic.go   where moved clients go, and the closing of open tabs
//	liveness.go  whether a roll is still running
//	markers.go   the servers whose admin state a roll has set
//	problems.go  health problems and notices
//
// That a roll is abandoned is not stored. Each node concludes it for itself, so it needs no leader of this version.
package rolls

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/store"
)

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	env         *admin.Env
	writer      writerAPI
	recordEvent func(history.Event)
	cluster     clusterAPI
	balancer    balancerAPI
	store       *store.Store
	rollAges    func(config.UpstreamKey) map[string]time.Duration
	agesQuery   *admin.Query[[]config.UpstreamKey, map[string]time.Duration]
	changed     chan struct{} // wakes steerTraffic
	markers     markerCache

	mu      sync.Mutex
	decoded map[string]decodedDocument // by store key
	signs   map[string]signOfLife      // by the ID of a roll that seems to be running; replaced, never modified
}

// decodedDocument caches a stored document. It is compared by its data, because revisions can repeat after a quorum recovery.
type decodedDocument struct {
	data []byte
	doc  *document // nil if it is unreadable
}

// Options holds the dependencies of a Service.
type Options struct {
	Cluster     clusterAPI
	Balancer    balancerAPI
	Writer      writerAPI
	RecordEvent func(history.Event)
	RollAges    func(config.UpstreamKey) map[string]time.Duration // see servers.Service.RollAges
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, o Options) *Service {
	svc := &Service{
		env:         env,
		writer:      o.Writer,
		recordEvent: o.RecordEvent,
		cluster:     o.Cluster,
		balancer:    o.Balancer,
		store:       o.Cluster.Store(),
		rollAges:    o.RollAges,
		changed:     make(chan struct{}, 1),
	}
	svc.agesQuery = admin.NewQuery(env, "rolls", svc.localAges)
	return svc
}

// Controllers implements admin.Feature.
func (svc *Service) Controllers() []admin.Controller {
	return []admin.Controller{
		{Name: "roll traffic", Run: svc.steerTraffic},
		{Name: "roll monitor", Run: svc.monitor, PrimaryOnly: true},
	}
}

// ConfigChanged implements admin.ConfigListener.
func (svc *Service) ConfigChanged(*config.Config) { svc.wake() }

func (svc *Service) wake() {
	select {
	case svc.changed <- struct{}{}:
	default:
	}
}

// documents returns the stored rolls by the upstream that they were started for. They are read-only, and the same until they change.
func (svc *Service) documents() map[config.UpstreamKey]*document {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	entries := svc.store.List(keyPrefix)
	if len(entries) == 0 {
		svc.decoded = nil
		return nil
	}
	docs := map[config.UpstreamKey]*document{}
	decoded := map[string]decodedDocument{}
	for _, entry := range entries {
		key := config.UpstreamKey(strings.TrimPrefix(entry.Key, keyPrefix))
		data, _, _ := svc.store.Get(entry.Key) // Get fails only for encrypted documents
		d := svc.decoded[entry.Key]
		if !bytes.Equal(data, d.data) {
			d = decodedDocument{data: data}
			if doc, err := storedRoll(key).Decode(data); err == nil { // GetEndpoint reports an error
				d.doc = &doc
			}
		}
		decoded[entry.Key] = d
		if d.doc != nil {
			docs[key] = d.doc
		}
	}
	svc.decoded = decoded
	return docs
}

// stateOf returns the state of a stored roll, as this node sees it.
func (svc *Service) stateOf(d *document) rollreport.State {
	if d.State == rollreport.Running && svc.isAbandoned(d.ID) {
		return rollreport.Abandoned
	}
	return d.State
}

func (svc *Service) hasExpired(d *document) bool {
	return time.Since(d.UpdatedAt) > retention && svc.stateOf(d) != rollreport.Running
}

func (svc *Service) isUpstreamDeleted(key config.UpstreamKey) bool {
	return svc.balancer.Upstream(key) == nil && svc.cluster.RunsCommittedConfig()
}

// list returns the last roll of each upstream that has one, sorted by upstream.
func (svc *Service) list() []rollreport.Progress {
	list := []rollreport.Progress{}
	docs := svc.documents()
	for _, key := range slices.Sorted(maps.Keys(docs)) {
		if d := docs[key]; !svc.isUpstreamDeleted(key) && !svc.hasExpired(d) {
			p := d.Progress()
			p.State = svc.stateOf(d)
			list = append(list, p)
		}
	}
	return list
}

// monitor notices abandoned rolls and deletes old ones, until ctx is done.
func (svc *Service) monitor(ctx context.Context) {
	for ctx.Err() == nil {
		docs := svc.documents()
		svc.checkLiveness(ctx, docs)
		svc.deleteUnused(ctx, docs)
		tick.Await(ctx, time.Second)
	}
}

// deleteUnused deletes, on the leader, the rolls that have expired or whose upstream is gone.
func (svc *Service) deleteUnused(ctx context.Context, docs map[config.UpstreamKey]*document) {
	if len(docs) == 0 || !svc.store.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	for key, d := range docs {
		if svc.stateOf(d) == rollreport.Running || (!svc.isUpstreamDeleted(key) && !svc.hasExpired(d)) {
			continue
		}
		current, revision, err := storedRoll(key).Read(svc.store)
		if err != nil || !current.UpdatedAt.Equal(d.UpdatedAt) {
			continue
		}
		_, err = svc.store.Write(ctx, storedRoll(key).Delete().If(revision))
		if err != nil && !errors.Is(err, store.ErrConflict) {
			svc.env.Log.Logf(errorlog.Info, 0, "cannot delete the last roll of upstream %q, retrying: %v", key, err)
			return
		}
	}
}
