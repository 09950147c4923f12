package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
)

// joinResolver is the part of net.Resolver used to find other nodes. It is the system resolver; `resolver` directives
// apply only to upstreams.
type joinResolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, addrs []*net.SRV, err error)
}

// resolveJoinAddrs resolves `join` to distinct gossip addresses, which may include this node's. Failed lookups and disallowed
// addresses are reported in the error; the other addresses are still returned.
func resolveJoinAddrs(ctx context.Context, resolver joinResolver, conf *config.Cluster) ([]netip.AddrPort, error) {
	var list []netip.AddrPort
	var failed []error
	add := func(host string, port uint16) {
		addrs, err := resolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			failed = append(failed, fmt.Errorf("resolve join address %s: %w", net.JoinHostPort(host, strconv.Itoa(int(port))), err))
		}
		for _, a := range addrs {
			switch at := netip.AddrPortFrom(a.Unmap(), port); {
			case !conf.Allows(at.Addr()):
				failed = append(failed, fmt.Errorf(`join %s: address %s is not permitted by the "allow" directive of the cluster block`, host, at.Addr()))
			case !slices.Contains(list, at):
				list = append(list, at)
			}
		}
	}
	for _, j := range conf.Join {
		if !j.Service {
			add(j.Host, j.Port)
			continue
		}
		_, records, err := resolver.LookupSRV(ctx, "", "", j.Host)
		if err != nil {
			failed = append(failed, fmt.Errorf("resolve join address %s: %w", j.Host, err))
		}
		for _, r := range records {
			add(strings.TrimSuffix(r.Target, "."), r.Port)
		}
	}
	return list, errors.Join(failed...)
}

// isLookupFailure reports whether an error of resolveJoinAddrs includes a lookup that got no answer.
func isLookupFailure(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(joined.Unwrap(), isLookupFailure)
	}
	failed, ok := errors.AsType[*net.DNSError](err)
	return ok && !failed.IsNotFound
}
