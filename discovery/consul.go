package discovery

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/tick"
)

var (
	errStaleRead = errors.New("there is no Consul leader; the instances are from a stale read")
	errNoLeader  = errors.New("there is no Consul leader, and a stale read returns no instances or outdated ones")
	errNoAddress = errors.New("malformed response: an instance has no address")
)

// consulInstance is an element of the response of /v1/health/service.
type consulInstance struct {
	Node struct {
		consulNodeOrService
		Node boundedString
	}
	Service struct {
		consulNodeOrService
		Tags    []string
		Port    int
		Weights *struct{ Passing, Warning int }
	}
	Checks []struct{ Status string }
}

// consulNodeOrService holds the fields that nodes and services have in common.
type consulNodeOrService struct {
	Address  boundedString
	Meta     map[string]boundedString
	Locality struct{ Zone boundedString } // availability zone; Consul 1.17 and later
}

// consulService follows the instances of one service.
type consulService struct {
	watch      *registryWatch
	datacenter *consulDatacenter
	changed    signal // the catalog shows a change of this service
	sweepDue   signal // the catalog has changed, perhaps in this service

	// The last good result. Only the service's goroutine uses these fields.
	endpoints []endpoint
	index     uint64
	filtered  bool
}

// consulResult is a response of /v1/health/service.
type consulResult struct {
	consulMeta
	instances []endpoint // all of them; those that must get no traffic have weight 0
}

// follow reports the changes of the service until a request fails.
func (s *consulService) follow(ctx context.Context) error {
	var limiter rateLimiter
	for index := uint64(0); !s.datacenter.watchesCatalog(); {
		tick.Sleep(ctx, limiter.reserve(minPublishInterval))
		meta, err := s.refresh(ctx, index)
		if err != nil {
			return err
		}
		index = meta.nextIndex(ctx, index)
	}
	for {
		tick.Sleep(ctx, limiter.reserve(minPublishInterval))
		if err := s.refreshWhenDue(ctx); err != nil {
			s.sweepDue.notify()
			return err
		}
	}
}

// refreshWhenDue waits until the catalog watch asks for a query of the service, and sends it.
func (s *consulService) refreshWhenDue(ctx context.Context) error {
	slots := s.acquireSlot(ctx)
	if slots == nil {
		return ctx.Err()
	}
	defer func() { <-slots }()
	s.changed.clear()
	s.sweepDue.clear()
	if err := s.datacenter.catalogError(); err != nil { // thousands of queries would each wait for the same timeout
		s.watch.setError(err)
		return nil
	}
	_, err := s.refresh(ctx, 0)
	return err
}

// acquireSlot waits until a query is due and may be sent. It returns the semaphore that it acquired, or nil if ctx is done.
func (s *consulService) acquireSlot(ctx context.Context) chan struct{} {
	d := s.datacenter
	select {
	case <-s.changed:
	case <-s.sweepDue:
		select {
		case d.sweepSlots <- struct{}{}:
			return d.sweepSlots
		case <-s.changed:
		case <-ctx.Done():
		}
	case <-ctx.Done():
	}
	select {
	case d.prioritySlot <- struct{}{}:
		return d.prioritySlot
	case d.sweepSlots <- struct{}{}:
		return d.sweepSlots
	case <-ctx.Done():
		return nil
	}
}

// refresh queries the service and reports the result. Unless index is 0, Consul delays the response until the instances may have
// changed.
func (s *consulService) refresh(ctx context.Context, index uint64) (consulMeta, error) {
	result, err := s.query(ctx, index)
	meta := result.consulMeta
	if err == nil && result.streamed && s.mayBeFiltered(&result) {
		result, err = s.query(ctx, 0)
	}
	if err != nil {
		return meta, err
	}
	set, err := s.endpointsOf(ctx, &result)
	if err != nil {
		return meta, err
	}
	if set.err == nil {
		s.index = result.index
		s.filtered = result.filtered
		if !set.notFound || !s.watch.query.Provider.KeepNotFound {
			s.endpoints = set.endpoints
		}
	}
	s.watch.setEndpoints(set)
	return meta, nil
}

// endpointsOf returns the endpoints that the service has according to a result. It returns an error if a request fails.
func (s *consulService) endpointsOf(ctx context.Context, result *consulResult) (set endpointSet, err error) {
	if result.stale && (len(result.instances) == 0 || result.index < s.index) {
		return endpointSet{err: errNoLeader}, nil
	}
	if len(result.instances) == 0 {
		return s.confirmNotFound(ctx, result)
	}
	set.endpoints = slices.DeleteFunc(slices.Clone(result.instances), func(e endpoint) bool { return e.weight == 0 })
	if result.stale {
		set.warning = errStaleRead
	}
	if result.filtered {
		hidden, err := s.hiddenEndpoints(ctx, result)
		if err != nil {
			return set, err
		}
		set.endpoints = append(set.endpoints, hidden...)
		set.warning = errSomeInstancesHidden
	}
	return set, nil
}

func (s *consulService) query(ctx context.Context, index uint64) (result consulResult, err error) {
	result.consulMeta, err = s.datacenter.query(ctx, "/v1/health/service/"+s.watch.query.Host, "", index, func(r *registryResponse) error {
		result.instances, err = decodeConsulInstances(r, s.watch.query.Discovery.Tags, s.watch.query.Provider.LocalityMeta)
		return err
	})
	return result, err
}

// decodeConsulInstances returns all instances. Those that are unhealthy or lack one of the tags get weight 0. Consul could
// leave them out, but then they would look unregistered or hidden.
func decodeConsulInstances(r *registryResponse, tags, localityKey string) (list []endpoint, err error) {
	err = r.decodeElements('[', func(string) error {
		var in consulInstance
		if err := r.decode(&in); err != nil {
			return err
		}
		e := endpoint{
			host:     string(cmp.Or(in.Service.Address, in.Node.Address)),
			port:     in.Service.Port,
			locality: string(cmp.Or(in.Service.Locality.Zone, in.Service.Meta[localityKey], in.Node.Locality.Zone, in.Node.Meta[localityKey])),
			node:     string(in.Node.Node),
		}
		if e.host == "" && e.node == "" {
			return errNoAddress
		}
		if in.hasTags(tags) {
			e.weight = uint16(min(max(in.weight(), 0), math.MaxUint16))
		}
		list = append(list, e)
		if len(list) > maxInstancesPerService {
			return errTooManyEndpoints
		}
		return nil
	})
	return list, err
}

// maxInstancesPerService limits all instances of a service, including the unhealthy ones and those with other tags.
const maxInstancesPerService = 5 * maxEndpointsPerService

// weight returns the weight for the worst status of the instance's checks, or 0 if it must get no traffic.
func (in *consulInstance) weight() int {
	weights := cmp.Or(in.Service.Weights, &struct{ Passing, Warning int }{1, 1})
	weight := max(weights.Passing, 1)
	for _, c := range in.Checks {
		switch c.Status {
		case "passing":
		case "warning":
			weight = weights.Warning
		default:
			return 0
		}
	}
	return weight
}

// hasTags reports whether the instance has all tags of a comma-separated list. Like Consul, it ignores case.
func (in *consulInstance) hasTags(list string) bool {
	for want := range strings.SplitSeq(list, ",") {
		if want != "" && !slices.ContainsFunc(in.Service.Tags, func(tag string) bool { return ascii.EqualFold(tag, want) }) {
			return false
		}
	}
	return true
}
