package discovery

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// withSearch returns k with the search domains that apply to host.
func (k cacheKey) withSearch(host string, conf *config.Resolver) cacheKey {
	if !strings.HasSuffix(host, ".") {
		k.search = conf.Search
		k.ndots = conf.NDots
	}
	return k
}

// candidates returns the names to try, in the order of resolv.conf(5).
func (k cacheKey) candidates() (names []string) {
	relative := strings.TrimSuffix(k.host, ".")
	for domain := range strings.SplitSeq(k.search, ",") {
		if name, ok := canonicalName(relative + "." + domain); ok && name != k.host {
			names = append(names, name)
		}
	}
	if strings.Count(relative, ".") >= k.ndots {
		return slices.Insert(names, 0, k.host)
	}
	return append(names, k.host)
}

// search resolves the first candidate that has addresses. A broken search domain does not hide the later ones, but if none has the
// name, the result is that failure instead of NotFound.
func (l *lookup) search(ctx context.Context, k cacheKey) (name string, result lookupResult) {
	if k.search == "" {
		return k.host, l.run(ctx, k.host)
	}
	for _, name := range k.candidates() {
		attemptCtx, cancel := context.WithTimeout(ctx, maxQueryTimeout)
		got := l.run(attemptCtx, name)
		cancel()
		if got.err == nil || ctx.Err() != nil {
			return name, got
		}
		if !result.oneAddrFamilyFailed {
			result = got
		}
	}
	return "", result
}

// name returns the name whose records the watcher follows.
func (w *watcher) name() string { return cmp.Or(w.foundName, w.key.host) }

// refreshSearch finds the search domain that has the watched name. If none has it, the previous one stays.
func (w *watcher) refreshSearch(ctx context.Context) {
	if w.key.search == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, w.query.Timeout)
	defer cancel()
	if name, got := w.resolver.newLookup(w.query.Resolver).search(ctx, w.key.cacheKey); got.err == nil {
		w.foundName = name
	}
}
