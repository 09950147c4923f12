package search

import (
	"fmt"
	"strconv"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

const (
	cacheBlock    = "proxy_cache_path cache/pages keys_zone=pages:64k use_temp_path=off;"
	cacheLocation = "location = /page { proxy_pass http://%s; proxy_cache pages; proxy_cache_key $args; proxy_cache_valid 1h; }"
)

// purges is the state of the cached pages. The key of a page is the version that its purge has published.
type purges struct {
	origin       *nodetest.Backend // no fault affects it
	acknowledged []int64
}

func hasCache(s settings) bool { return s.is("cache", "on") }

func purgeOperations() map[string]operation {
	return map[string]operation{
		"purge": command{followUpWeight: 3, delays: duringWrite, suits: hasCache, run: (*run).purge}.operation(),
	}
}

// purge has all nodes cache the page of this purge and that of the next, which they may miss. It then changes and purges the first.
// A node that has not reached all others promises to retry, for which it needs its disk.
func (r *run) purge(via *node, _ []string) bool {
	version := r.purges.origin.Page.Load() + 1
	resume := r.postponeStrike()
	r.cachePages(version, version+1)
	resume()
	r.purges.origin.Page.Store(version)
	exitCode := r.command(via, "cache", "purge", "pages", fmt.Sprint(version))
	isKept := exitCode == exitOutcomeUnknown && r.has(via, store)
	if exitCode != 0 && !isKept {
		return false
	}
	r.purges.acknowledged = append(r.purges.acknowledged, version)
	return true
}

func (r *run) cachePages(keys ...int64) {
	nodes := r.running()
	r.observeWhile(func() {
		inParallel(nodes, func(_ int, n *node) {
			for _, key := range keys {
				getLocally(n, fmt.Sprint("/page?", key))
			}
		})
	})
}

// checkPurges checks that no node serves a page from before its purge.
func (r *run) checkPurges() error {
	for _, version := range r.purges.acknowledged {
		if !r.isEnforced("a purge reaches all nodes", r.promises.mayLosePurges()) {
			continue
		}
		for _, n := range r.running() {
			response := getLocally(n, fmt.Sprint("/page?", version))
			if got, err := strconv.ParseInt(response, 10, 64); err != nil || got < version {
				return fmt.Errorf("%s serves %q for a page that was purged at version %d", n, response, version)
			}
		}
	}
	return nil
}
