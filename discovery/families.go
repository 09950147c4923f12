package discovery

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

const (
	// resolutionDelay is how long an answer waits for those that were asked for with it (RFC 8305, section 3).
	resolutionDelay = 50 * time.Millisecond
	// ipv4ResolutionDelay applies instead if a request has only IPv6 addresses so far. Many servers with both listen only on IPv4.
	ipv4ResolutionDelay = 500 * time.Millisecond
)

// enabledAddrRecordTypes returns the record types of the enabled address families.
func enabledAddrRecordTypes(conf *config.Resolver) (types []uint16) {
	if !conf.NoIPv4 {
		types = append(types, dns.TypeA)
	}
	if !conf.NoIPv6 {
		types = append(types, dns.TypeAAAA)
	}
	return types
}

// addrRecordType returns the type of the record that holds an address.
func addrRecordType(addr netip.Addr) uint16 {
	if addr.Is6() {
		return dns.TypeAAAA
	}
	return dns.TypeA
}

// lookupResult is the outcome of the address queries for a name.
type lookupResult struct {
	addrs     []netip.Addr // sorted and deduplicated
	expires   time.Time
	complete  []uint16    // the record types whose addresses are all in addrs
	hasFailed bool        // the A or the AAAA query failed
	err       error       // set if there are no addresses
	late      *lateFamily // nil unless the other family has not been answered yet
}

// resolveAddrs resolves the addresses of name. Once one family has some that are usable, it waits only briefly for the other, whose query
// goes on until ctx is done.
func (l *lookup) resolveAddrs(ctx context.Context, name string, timeout time.Duration) lookupResult {
	qtypes := enabledAddrRecordTypes(l.conf)
	results := make(chan lookupResult, len(qtypes))
	for _, qtype := range qtypes {
		go func() {
			got := failedResult(errPanicked)
			l.resolver.tasks.Do(lookupTask, func() { got = l.resolveFamily(ctx, question{name, qtype}, timeout) })
			results <- got
		}()
	}
	first := <-results
	if len(qtypes) == 1 {
		return mergeResults(first)
	}
	rest := func() lookupResult { return mergeResults(first, <-results) }
	if len(first.addrs) == 0 {
		return rest()
	}
	delay := resolutionDelay
	if first.addrs[0].Is6() {
		delay = ipv4ResolutionDelay
	}
	select {
	case second := <-results:
		return mergeResults(first, second)
	case <-time.After(delay):
	}
	if !l.resolver.hasRoute(ctx, first.addrs[0]) {
		return rest()
	}
	early := mergeResults(first)
	early.late = &lateFamily{wait: rest, done: make(chan struct{})}
	return early
}

// resolveFamily resolves the addresses of one family. A timeout of 0 means none.
func (l *lookup) resolveFamily(ctx context.Context, k question, timeout time.Duration) lookupResult {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	a, err := l.resolve(ctx, k.name, k.qtype)
	if err != nil {
		return failedResult(err)
	}
	got := lookupResult{addrs: a.addrs, expires: time.Now().Add(a.lifetime(l.conf.Valid))}
	if !a.isTruncated {
		got.complete = []uint16{k.qtype}
	}
	return got
}

func failedResult(err error) lookupResult {
	return lookupResult{err: err, hasFailed: true, expires: time.Now().Add(failureCacheTTL)}
}

// mergeResults combines the address families. If one failed, the other's addresses are used for a short time. If
// neither has addresses, a failure takes precedence over NotFound.
func mergeResults(parts ...lookupResult) lookupResult {
	merged := lookupResult{expires: time.Now().Add(maxTTL)}
	for _, p := range parts {
		merged.addrs = append(merged.addrs, p.addrs...)
		merged.complete = append(merged.complete, p.complete...)
		if p.hasFailed {
			merged.err = p.err
			merged.hasFailed = true
		}
	}
	for _, p := range parts {
		mayRecover := p.hasFailed && !errors.Is(p.err, errReferral) // see watcher.isDispensable
		if mayRecover || len(p.addrs) > 0 || len(merged.addrs) == 0 {
			merged.expires = earliest(merged.expires, p.expires)
		}
	}
	switch {
	case len(merged.addrs) > 0:
		slices.SortFunc(merged.addrs, netip.Addr.Compare) // so that the result does not depend on the order of arrival
		merged.addrs = slices.Compact(merged.addrs)
		merged.err = nil
	case !merged.hasFailed:
		merged.err = &Error{Code: NotFound}
	}
	return merged
}

// keepIncomplete adds those of the former addresses about whose family the result says nothing, or not all.
func (r *lookupResult) keepIncomplete(former []netip.Addr) {
	addrs := slices.Clone(r.addrs)
	for _, addr := range former {
		if !slices.Contains(r.complete, addrRecordType(addr)) {
			addrs = append(addrs, addr)
		}
	}
	r.addrs = normalizeAddrs(addrs)
}
