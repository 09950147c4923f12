// Package hostsfile resolves host names as the system does, but sees a change of /etc/hosts at once. Package net keeps that file
// for 5 seconds without looking at it, so a reload just after an edit would get the old address.
package hostsfile

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/tick"
)

// netCacheTime is how long package net may use the old contents of the file after a change.
const netCacheTime = 5 * time.Second

// Resolver resolves host names.
type Resolver struct {
	path          string
	createdAt     time.Time
	lookupNetIP   func(ctx context.Context, network, host string) ([]netip.Addr, error)
	lookupTimeout time.Duration
}

// NewResolver returns a Resolver whose DNS queries take at most timeout. Create it before the process first resolves a name.
func NewResolver(h host.Host, timeout time.Duration) *Resolver {
	return &Resolver{path: "/etc/hosts", createdAt: time.Now(), lookupNetIP: h.Resolver().LookupNetIP, lookupTimeout: timeout}
}

// Lookup returns the addresses of host. If the file has just changed and does not list host, it first waits for up to 5 seconds,
// because the name may have been removed.
func (r *Resolver) Lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if staleFor := r.remainingCacheTime(); staleFor > 0 {
		text, _ := os.ReadFile(r.path) // an unreadable file lists no name
		if addrs := findAddrs(string(text), host); len(addrs) > 0 {
			return addrs, nil
		}
		tick.Sleep(ctx, staleFor)
	}
	ctx, cancel := context.WithTimeout(ctx, r.lookupTimeout)
	defer cancel()
	addrs, err := r.lookupNetIP(ctx, "ip", host)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return addrs, err
}

// remainingCacheTime returns for how long package net may still use outdated contents of the file.
func (r *Resolver) remainingCacheTime() time.Duration {
	info, err := os.Stat(r.path)
	if err != nil {
		return 0
	}
	changed := time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix()) // unlike the modification time, a rename changes it too
	if changed.Before(r.createdAt) || changed.After(time.Now()) {
		return 0
	}
	return netCacheTime - time.Since(changed)
}

// findAddrs returns the addresses that the text of a hosts file has for host.
func findAddrs(text, host string) (addrs []netip.Addr) {
	normalize := func(name string) string { return ascii.ToLower(strings.TrimSuffix(name, ".")) }
	host = normalize(host)
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) < 2 || !slices.ContainsFunc(fields[1:], func(name string) bool { return normalize(name) == host }) {
			continue
		}
		if addr, err := netip.ParseAddr(fields[0]); err == nil {
			addrs = append(addrs, addr.Unmap())
		}
	}
	return addrs
}
