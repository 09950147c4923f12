package acmedns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/internal/ascii"
)

const (
	dnsTimeout = 10 * time.Second
	maxAliases = 8
)

// Resolver makes the lookups of one order. After a timeout it asks no more, so that an outage costs one timeout instead of one
// per name. It is not safe for concurrent use.
type Resolver struct {
	resolver   *net.Resolver
	timeoutErr error
}

// NewResolver returns a Resolver for the configured name servers, or for the system's if there are none.
func (e Env) NewResolver() *Resolver {
	r := &Resolver{resolver: e.newNetResolver()}
	if r.resolver == nil {
		// With the C library, the result for a name without addresses varies.
		r.resolver = &net.Resolver{PreferGo: true, Dial: e.Host.Resolver().Dial}
	}
	return r
}

// lookup calls one of the resolver's methods. A name without such records yields the zero value and no error.
func lookup[T any](ctx context.Context, r *Resolver, name string, method func(context.Context, string) (T, error)) (none T, err error) {
	if r.timeoutErr != nil {
		return none, r.timeoutErr
	}
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()
	result, err := method(ctx, name)
	dnsErr, isDNSErr := errors.AsType[*net.DNSError](err)
	if !isDNSErr {
		return result, err
	}
	if dnsErr.IsNotFound {
		return none, nil
	}
	err = errors.New(dnsErr.Err) // the full text names the system's name server, even if another one was asked
	if dnsErr.IsTimeout {
		r.timeoutErr = err
	}
	return none, err
}

// lookupCNAME returns the name for which name is an alias, or "".
func (r *Resolver) lookupCNAME(ctx context.Context, name string) (string, error) {
	target, err := lookup(ctx, r, name, r.resolver.LookupCNAME)
	if ascii.EqualFold(target, name) {
		return "", nil
	}
	return ascii.ToLower(target), err
}

// followAliases returns the end of the CNAME chain from name, as far as it can be looked up. It does not follow a CNAME record that
// a wildcard synthesizes, which points to somebody else's zone and which a record at name overrides.
func (r *Resolver) followAliases(ctx context.Context, name string) string {
	for range maxAliases {
		target, _ := r.lookupCNAME(ctx, name) // if a real alias is missed, the check of the authoritative servers reports it
		if target == "" {
			break
		}
		_, parent, _ := strings.Cut(name, ".")
		if ofSibling, _ := r.lookupCNAME(ctx, "_weir-wildcard-probe."+parent); ofSibling == target {
			break
		}
		name = target
	}
	return name
}

// lookupNameServers returns the host names of the authoritative servers of the zone that contains name.
func (r *Resolver) lookupNameServers(ctx context.Context, name string) (hosts []string, err error) {
	for _, labelStart := range dns.Split(name) {
		ancestor := name[labelStart:]
		records, err := lookup(ctx, r, ancestor, r.resolver.LookupNS)
		if err != nil {
			return nil, err
		}
		if len(records) == 0 {
			continue
		}
		if target, _ := r.lookupCNAME(ctx, ancestor); target != "" { // the records are those of the target
			continue
		}
		for _, record := range records {
			hosts = append(hosts, record.Host)
		}
		slices.Sort(hosts)
		return hosts, nil
	}
	return nil, fmt.Errorf("no zone contains %s", name)
}

// lookupAddrs returns the addresses of a host, IPv4 first.
func (r *Resolver) lookupAddrs(ctx context.Context, host string) ([]netip.Addr, error) {
	addrs, err := lookup(ctx, r, host, func(ctx context.Context, host string) ([]netip.Addr, error) {
		return r.resolver.LookupNetIP(ctx, "ip", host)
	})
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs, err
}
