package discovery

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/tick"
)

// A blocking query occupies a connection, an agent accepts 200 from one address, and no query returns the instances of several
// services. So beyond a few services, they share blocking queries for the lists of checks, services and nodes. A service whose
// entries differ is queried at once. The lists do not show every change of an instance, so a sweep then queries all services.

const (
	// maxBlockingQueries is the number of services in a datacenter that may each have their own blocking query.
	maxBlockingQueries = 5
	// While the catalog keeps changing, a sweep starts once per sweepTimePerService times the number of services, and a list is
	// read once per listTimePerEntry times its length.
	sweepTimePerService = 2 * time.Millisecond
	listTimePerEntry    = 50 * time.Microsecond
	// maxCatalogEntries limits the length of a list.
	maxCatalogEntries = 1_000_000

	consulServicesPath = "/v1/catalog/services"
)

var errCatalogTooLarge = fmt.Errorf("the Consul catalog has more than %d services, nodes or checks", maxCatalogEntries)

// consulDatacenter holds what the watched services of one datacenter share.
type consulDatacenter struct {
	registryScope
	hasLeader    atomic.Bool
	sweepSlots   chan struct{} // limits the concurrent queries of a sweep
	prioritySlot chan struct{} // lets a service that has changed pass a sweep
	sweepDue     signal
	catalogStart chan struct{} // closed when there are more than maxBlockingQueries services

	mu           sync.Mutex
	services     map[*consulService]string // the values are the names in lower case, because Consul ignores case
	catalogKnown bool                      // the catalog has been read, or catalogErr says why not
	catalogErr   error
	listed       catalogDigests // the last list of services, or nil
}

func (scope registryScope) startConsulDatacenter(ctx context.Context) *consulDatacenter {
	d := &consulDatacenter{
		registryScope: scope,
		sweepSlots:    make(chan struct{}, maxConcurrentRequests-1),
		prioritySlot:  make(chan struct{}, 1),
		sweepDue:      newSignal(),
		catalogStart:  make(chan struct{}),
		services:      map[*consulService]string{},
	}
	go func() {
		select {
		case <-d.catalogStart:
			go d.tasks.Loop(ctx.Done(), registryTask, func() { d.runSweeps(ctx) })
			d.retryWatch(ctx, d.watchCatalog, d.setCatalogError)
		case <-ctx.Done():
		}
	}()
	return d
}

// add reports the instances of a service to w until ctx is done.
func (d *consulDatacenter) add(ctx context.Context, w *registryWatch) {
	s := &consulService{watch: w, datacenter: d, changed: newSignal(), sweepDue: newSignal(), endpoints: w.storedEndpoints()}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.services[s] = ascii.ToLower(w.query.Host)
	if len(d.services) > maxBlockingQueries && !d.watchesCatalog() {
		close(d.catalogStart)
	}
	if d.catalogKnown {
		s.changed.notify()
	}
	context.AfterFunc(ctx, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.services, s)
	})
	go d.retryWatch(ctx, s.follow, w.setError)
}

// watchesCatalog reports whether the services share the catalog watch. Once they do, that stays so.
func (d *consulDatacenter) watchesCatalog() bool {
	select {
	case <-d.catalogStart:
		return true
	default:
		return false
	}
}

func (d *consulDatacenter) catalogError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.catalogErr
}

// isUnlisted reports whether the catalog watch has read a list of services that lacks the name.
func (d *consulDatacenter) isUnlisted(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.listed[ascii.ToLower(name)]
	return d.listed != nil && !ok
}

// setCatalogError records that the catalog watch has failed, or with nil that it has started, and passes that on to the services.
func (d *consulDatacenter) setCatalogError(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil || !sameError(err, d.catalogErr) {
		d.sweepDue.notify()
	}
	d.catalogKnown = true
	d.catalogErr = err
}

// runSweeps makes all services query their instances after a change of the catalog. It also does so periodically, because a
// change of the token's permissions ends no blocking query.
func (d *consulDatacenter) runSweeps(ctx context.Context) {
	var limiter rateLimiter
	for {
		select {
		case <-d.sweepDue:
		case <-time.After(longPollTimeout):
		case <-ctx.Done():
			return
		}
		d.mu.Lock()
		interval := max(minPublishInterval, time.Duration(len(d.services))*sweepTimePerService)
		d.mu.Unlock()
		tick.Sleep(ctx, limiter.reserve(interval))
		d.sweepDue.clear()
		d.mu.Lock()
		for s := range d.services {
			s.sweepDue.notify()
		}
		d.mu.Unlock()
	}
}

// catalogDigests maps the name of a service, in lower case, to a hash of its entries in a list. Entries that belong to a node
// have the empty name.
type catalogDigests map[string]uint64

// add adds an entry to the hash of a service. The order of entries does not matter.
func (c catalogDigests) add(service boundedString, entry any) {
	h := fnv.New64a()
	fmt.Fprint(h, entry)
	c[ascii.ToLower(string(service))] += h.Sum64()
}

// catalogList is the last response for one of the lists.
type catalogList struct {
	path, filter string
	decode       func(*registryResponse) (catalogDigests, error)
	complete     bool // the digests show every change that the list's index counts

	meta    consulMeta
	digests catalogDigests
	length  int
}

// watchCatalog tells the services when to query their instances, until a request fails.
func (d *consulDatacenter) watchCatalog(ctx context.Context) error {
	lists := []*catalogList{
		{path: "/v1/health/state/any", decode: decodeCheckDigests, complete: true},
		{path: consulServicesPath, decode: decodeServiceDigests},
		{path: "/v1/catalog/nodes", filter: `Node == ""`, decode: skipList}, // only its index is needed
	}
	for _, l := range lists {
		if err := d.readList(ctx, l, 0); err != nil {
			return err
		}
	}
	d.setCatalogError(nil)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	for _, l := range lists {
		wg.Go(func() {
			cancel(d.tasks.Run(registryTask, func() error { return d.watchList(ctx, l) }))
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

func (d *consulDatacenter) readList(ctx context.Context, l *catalogList, index uint64) (err error) {
	l.meta, err = d.query(ctx, l.path, l.filter, index, func(r *registryResponse) (err error) {
		l.digests, err = l.decode(r)
		l.length = r.elements
		return err
	})
	if err == nil && l.path == consulServicesPath {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.listed = l.digests
	}
	return err
}

// watchList follows a list that has been read, until a request fails.
func (d *consulDatacenter) watchList(ctx context.Context, l *catalogList) error {
	var limiter rateLimiter
	for index := uint64(0); ; {
		index = l.meta.nextIndex(ctx, index)
		tick.Sleep(ctx, limiter.reserve(max(minPublishInterval, time.Duration(l.length)*listTimePerEntry)))
		before := *l
		if err := d.readList(ctx, l, index); err != nil {
			return err
		}
		d.mu.Lock()
		for s, name := range d.services {
			if l.digests[name] != before.digests[name] {
				s.changed.notify()
			}
		}
		d.mu.Unlock()
		unexplained := l.meta.index != before.meta.index && !l.complete
		if unexplained || l.meta.stale != before.meta.stale || l.digests[""] != before.digests[""] {
			d.sweepDue.notify()
		}
	}
}

// decodeCatalogElements is like decodeElements, but limits their number.
func decodeCatalogElements(r *registryResponse, open json.Delim, each func(name string) error) error {
	return r.decodeElements(open, func(name string) error {
		if r.elements > maxCatalogEntries {
			return errCatalogTooLarge
		}
		return each(name)
	})
}

// decodeCheckDigests decodes the response of /v1/health/state.
func decodeCheckDigests(r *registryResponse) (catalogDigests, error) {
	digests := catalogDigests{}
	return digests, decodeCatalogElements(r, '[', func(string) error {
		var check struct {
			Node, CheckID, Status, ServiceName boundedString
			ModifyIndex                        uint64
		}
		err := r.decode(&check)
		digests.add(check.ServiceName, check)
		return err
	})
}

// decodeServiceDigests decodes the response of /v1/catalog/services, which has the tags of each service in random order.
func decodeServiceDigests(r *registryResponse) (catalogDigests, error) {
	digests := catalogDigests{}
	return digests, decodeCatalogElements(r, '{', func(name string) error {
		var tags []string
		err := r.decode(&tags)
		for _, tag := range append(tags, "") { // the empty tag stands for the service itself
			digests.add(boundedString(name[:min(len(name), maxNameLength)]), tag)
		}
		return err
	})
}

func skipList(r *registryResponse) (catalogDigests, error) {
	return nil, decodeCatalogElements(r, '[', func(string) error { return r.decode(&struct{}{}) })
}
