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
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	seedLookupTimeout  = 5 * time.Second
	minSeedLookupDelay = 500 * time.Millisecond
	maxSeedLookupDelay = 5 * time.Second
)

// lookUpSeeds returns the result of resolveJoinAddrs for this node.
func (c *Cluster) lookUpSeeds(ctx context.Context) ([]netip.AddrPort, error) {
	ctx, cancel := context.WithTimeout(ctx, seedLookupTimeout)
	defer cancel()
	return resolveJoinAddrs(ctx, c.startupResources.host.Resolver(), c.Config())
}

// setJoinAddrs makes LinkAddrs include the seeds other than this node, and returns them.
func (c *Cluster) setJoinAddrs(seeds []netip.AddrPort) []netip.AddrPort {
	others := slices.DeleteFunc(slices.Clone(seeds), func(at netip.AddrPort) bool { return at == c.Config().Listen })
	c.joinAddrs.Store(&others)
	return others
}

// followSeedsUntilMember repeats the lookups while this node belongs to no cluster. discoverNodes looks rarely once gossip has found
// any node, but that one may be new too, and DNS may list the founder later.
func (c *Cluster) followSeedsUntilMember(ctx context.Context) {
	backoff := retry.Backoff{Min: minSeedLookupDelay, Max: maxSeedLookupDelay, Factor: 1.25}
	for delay := backoff.Min; tick.Sleep(ctx, delay) && c.State().Cluster().ID == ""; delay = backoff.Next(delay) {
		if seeds, err := c.lookUpSeeds(ctx); !isLookupFailure(err) { // discoverNodes logs the errors
			c.setJoinAddrs(seeds)
		}
	}
}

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
