package discovery

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/weir-lb/weir/internal/ascii"
)

// Consul does not reject a query for instances that the token may not read; it leaves them out. This file tells such instances
// from deregistered ones.

var (
	errInstancesHidden     = errors.New("the instances are hidden by Consul's ACLs; the token needs service:read and node:read")
	errSomeInstancesHidden = errors.New("some instances are hidden by Consul's ACLs; the token needs node:read for all nodes of the service")
	errNoToken             = errors.New(`the service is not registered in Consul, or ACLs hide it from requests without a token; set "token_file"`)
)

// confirmNotFound returns the set for a result without instances: an empty one if the service is not registered, or one with an
// error if its instances may be hidden.
func (s *consulService) confirmNotFound(ctx context.Context, result *consulResult) (endpointSet, error) {
	var hidden bool
	var err error
	reason := errInstancesHidden
	switch {
	case result.filtered:
		hidden = true
	case result.anonymous:
		hidden, err = s.datacenter.hasACLs(ctx)
		reason = errNoToken
	case !result.marksFiltered:
		hidden, err = s.isHiddenWithoutMark(ctx)
	}
	if hidden {
		return endpointSet{err: reason}, err
	}
	return endpointSet{notFound: true}, err
}

// hasACLs reports whether the agent has ACLs enabled. Without them, its ACL endpoints respond with 401.
func (d *consulDatacenter) hasACLs(ctx context.Context) (bool, error) {
	code, err := d.status(ctx, "/v1/acl/token/self")
	return code != http.StatusUnauthorized, err
}

// isHiddenWithoutMark reports whether the token lacks a permission for the service, on a Consul that is too old to mark filtered
// results.
func (s *consulService) isHiddenWithoutMark(ctx context.Context) (hidden bool, err error) {
	name := s.watch.query.Host
	code, err := s.datacenter.status(ctx, "/v1/agent/health/service/name/"+name) // rejects a token without service:read
	if err != nil || code == http.StatusForbidden {
		return true, err
	}
	if s.datacenter.isUnlisted(name) {
		return false, nil // so that a sweep does not read the list for each unregistered service
	}
	_, err = s.datacenter.query(ctx, consulServicesPath, "", 0, func(r *registryResponse) error { // needs no node:read
		services, err := decodeServiceDigests(r)
		_, hidden = services[ascii.ToLower(name)]
		return err
	})
	return hidden, err
}

// mayBeFiltered reports whether a result of Consul's streaming backend must be confirmed with a plain query. That backend
// leaves out instances without marking the result.
func (s *consulService) mayBeFiltered(result *consulResult) bool {
	return s.filtered || len(result.instances) == 0 || len(s.missingEndpoints(result)) > 0
}

// missingEndpoints returns the last good endpoints that are not among the instances of a result.
func (s *consulService) missingEndpoints(result *consulResult) []endpoint {
	present := map[endpoint]bool{}
	for _, e := range result.instances {
		present[endpoint{host: e.host, port: e.port}] = true
	}
	return slices.DeleteFunc(slices.Clone(s.endpoints), func(e endpoint) bool { return present[endpoint{host: e.host, port: e.port}] })
}

// hiddenEndpoints returns the last good endpoints that a filtered result may be hiding. Since the result has other instances,
// the token may read the service, so an endpoint is gone unless its node is hidden.
func (s *consulService) hiddenEndpoints(ctx context.Context, result *consulResult) (list []endpoint, err error) {
	isHidden := map[string]bool{"": true}
	for _, e := range s.missingEndpoints(result) {
		if _, known := isHidden[e.node]; !known {
			isHidden[e.node], err = s.datacenter.isNodeHidden(ctx, e.node)
			if err != nil {
				return nil, err
			}
		}
		if isHidden[e.node] {
			e.node = "" // so that it is not asked for again
			list = append(list, e)
		}
	}
	return list, nil
}

// isNodeHidden reports whether a node exists and the token may not read it.
func (d *consulDatacenter) isNodeHidden(ctx context.Context, name string) (bool, error) {
	var node *struct{}
	meta, err := d.query(ctx, "/v1/catalog/node/"+name, `Service == ""`, 0, func(r *registryResponse) error { return r.decode(&node) })
	return node == nil && meta.filtered, err
}
