package discovery

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
)

// endpoint is a Consul instance or a Kubernetes endpoint that may get traffic.
type endpoint struct {
	host        string // an IP address or a host name
	port        int
	weight      uint16
	locality    string
	terminating bool
	node        string // the Consul node, if the token could read it
	pod         string // the Kubernetes pod, with ip_family=both
}

// hasHostName reports whether the endpoint's address must be resolved.
func (e *endpoint) hasHostName() bool {
	_, err := netip.ParseAddr(e.host)
	return err != nil && IsHostName(e.host)
}

// endpointSet holds a service's endpoints from Consul or Kubernetes, or the error of the lookup.
type endpointSet struct {
	endpoints []endpoint
	notFound  bool  // the registry confirms that it does not have the service
	warning   error // non-fatal problem that may leave the endpoints incomplete or stale
	err       error // why there is no result
}

// resolve returns the servers of an IP family for the endpoints. lookup returns the addresses of a host name, or nil if they are
// not known yet; pending reports whether that happened.
func (s *endpointSet) resolve(lookup func(host string) *WatchUpdate, family string) (u WatchUpdate, pending bool) {
	u.Err = s.warning
	var lookupErr error
	recordsByInstance := map[endpoint][]int{}
	for _, e := range s.endpoints {
		addr, _ := netip.ParseAddr(e.host) // add rejects the zero address
		addrs := []netip.Addr{addr}
		if e.hasHostName() {
			result := lookup(e.host)
			if result == nil {
				pending = true
				continue
			}
			if result.Err != nil {
				err := fmt.Errorf("cannot resolve the instance %q: %v", e.host, result.Err)
				u.Err = cmp.Or(u.Err, err)
				if !result.IsResolved() {
					lookupErr = err
				}
			}
			addrs = nil
			for _, r := range result.Records {
				addrs = append(addrs, r.Addrs...)
			}
		}
		first := len(u.Records)
		for _, addr := range addrs {
			u.Err = cmp.Or(u.Err, u.addRecord(e, addr.Unmap(), family))
		}
		for i := first; i < len(u.Records) && (e.pod != "" || len(addrs) > 1); i++ {
			instance := endpoint{host: cmp.Or(e.pod, e.host), port: e.port}
			recordsByInstance[instance] = append(recordsByInstance[instance], i)
		}
		if len(u.Records) > maxEndpointSliceEntries {
			break
		}
	}
	for _, indexes := range recordsByInstance {
		if len(indexes) == 2 {
			pairIfDualStack(&u.Records[indexes[0]], &u.Records[indexes[1]])
		}
	}
	tooMany := len(u.Records) > maxEndpointSliceEntries
	u.Records = normalizeRecords(u.Records)
	switch {
	case tooMany || len(u.Records) > maxEndpointsPerService:
		return WatchUpdate{Err: errTooManyEndpoints, Failure: TotalFailure}, false
	case len(u.Records) == 0 && lookupErr != nil:
		return WatchUpdate{Err: lookupErr, Failure: TotalFailure}, pending
	case u.Err != nil:
		u.Failure = PartialFailure
	}
	u.NameNotFound = len(u.Records) == 0
	return u, pending
}

// pairIfDualStack links the only two records of a pod or instance, if they are of different IP families.
func pairIfDualStack(a, b *config.Record) {
	if a.Addrs[0].Is4() != b.Addrs[0].Is4() {
		a.OtherAddr = b.Addrs[0]
		b.OtherAddr = a.Addrs[0]
	}
}

// addRecord adds one address of an endpoint, unless it is of another family. It returns an error if the address is not usable as
// an upstream server. An invalid locality is treated as empty.
func (u *WatchUpdate) addRecord(e endpoint, addr netip.Addr, family string) error {
	usableAddr := addr.IsValid() && addr.Zone() == "" && !addr.IsUnspecified()
	usablePort := e.port >= 1 && e.port <= 65535
	if !usableAddr || addr.IsMulticast() || !usablePort {
		return fmt.Errorf("ignoring instances without a valid address and port, such as %.64q port %d", e.host, e.port)
	}
	if (family == config.IPv4Only && addr.Is6()) || (family == config.IPv6Only && addr.Is4()) {
		return nil
	}
	r := config.Record{Addrs: []netip.Addr{addr}, Port: uint16(e.port), Weight: e.weight, Terminating: e.terminating}
	if config.IsLocalityName(e.locality) {
		r.Locality = e.locality
	}
	u.Records = append(u.Records, r)
	return nil
}

// normalizeRecords sorts and deduplicates records, so that all nodes get the same list. If all are terminating, it uses them for
// all requests, as kube-proxy does.
func normalizeRecords(records []config.Record) []config.Record {
	byAddress := func(a, b config.Record) int {
		return cmp.Or(a.Addrs[0].Compare(b.Addrs[0]), cmp.Compare(a.Port, b.Port))
	}
	slices.SortFunc(records, func(a, b config.Record) int {
		if order := byAddress(a, b); order != 0 {
			return order
		}
		switch { // Among endpoints with the same address only the first is kept, so sort terminating pods last: a new pod may reuse the address.
		case a.Terminating == b.Terminating:
			return cmp.Or(cmp.Compare(b.Weight, a.Weight), cmp.Compare(b.Locality, a.Locality), b.OtherAddr.Compare(a.OtherAddr))
		case a.Terminating:
			return 1
		}
		return -1
	})
	records = slices.CompactFunc(records, func(a, b config.Record) bool { return byAddress(a, b) == 0 })
	if !slices.ContainsFunc(records, func(r config.Record) bool { return !r.Terminating }) {
		for i := range records {
			records[i].Terminating = false
		}
	}
	return records
}
