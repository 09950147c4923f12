package lb

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/httpserver"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
)

// CacheKey is a key of a cache zone, or a prefix of keys if it ends in "*".
type CacheKey struct{ Zone, Key string }

// PurgeTargets is what must be purged so that a URL, or every URL with a prefix, is no longer cached.
type PurgeTargets struct {
	Keys    []CacheKey // sorted; none is covered by another
	Skipped []string   // for each key that cannot be purged by prefix, the reason
}

// PurgeTargets finds the cache keys of a URL by dry runs, as in Explain. A URL that ends in "*" is a prefix. It returns
// an error if it finds no key.
func (b *Balancer) PurgeTargets(q ExplainRequest) (PurgeTargets, error) {
	g := b.currentGen.Load()
	if g == nil {
		return PurgeTargets{}, errNoConfig
	}
	g.Retain()
	defer g.Release()
	s := purgeSearch{b: b, g: g, isPrefix: strings.HasSuffix(q.URL, "*")}
	for _, method := range []string{http.MethodGet, http.MethodHead} {
		q.Method = method
		if err := s.search(q); err != nil {
			return PurgeTargets{}, err
		}
	}
	switch {
	case len(s.keys) > 0:
		return PurgeTargets{Keys: withoutCoveredKeys(s.keys), Skipped: s.skipped}, nil
	case len(s.skipped) > 0:
		return PurgeTargets{}, fmt.Errorf("cannot purge by URL prefix: %s", strings.Join(s.skipped, "; "))
	}
	return PurgeTargets{}, fmt.Errorf(
		`a request for %s does not reach a cache; "weir explain" shows why, and "weir cache purge ZONE KEY" purges by key`, q.URL)
}

// purgeSearch collects the cache keys that dry runs reach.
type purgeSearch struct {
	b        *Balancer
	g        *generation
	isPrefix bool
	keys     []CacheKey
	skipped  []string
}

// search adds the key of q's URL, and for a prefix those of the locations below it.
func (s *purgeSearch) search(q ExplainRequest) error {
	m, err := s.dryRunRequest(&q)
	if err != nil {
		return err
	}
	s.add(&q, s.b.httpServer.Explain(s.g.Generation, m))
	locations, selected := s.b.httpServer.DryRunLocations(s.g.Generation, m)
	if selected == nil {
		return nil
	}
	if !s.isPrefix {
		return s.searchLocation(q, selected)
	}
	u, err := url.Parse(q.URL)
	if err != nil {
		return err
	}
	prefix, pathIsPrefix := strings.CutSuffix(u.Path, "*") // otherwise the "*" is in the query
	enclosing := longestPrefixLocation(locations, prefix)
	for _, loc := range locations {
		switch {
		case loc == enclosing || !hasLiteralPath(loc): // any path with the prefix may match, or be redirected there
			err = s.searchLocation(q, loc)
		case pathIsPrefix && strings.HasPrefix(loc.Conf.Pattern, prefix):
			below := q
			below.URL = u.Scheme + "://" + u.Host + string(route.AppendEscapedPath(nil, []byte(loc.Conf.Pattern))) + "*"
			err = s.searchLocation(below, loc)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// searchLocation adds the keys that q would have in loc and its if blocks, and wherever it is really routed.
func (s *purgeSearch) searchLocation(q ExplainRequest, loc *site.Location) error {
	m, err := s.dryRunRequest(&q)
	if err != nil {
		return err
	}
	s.add(&q, s.b.httpServer.Explain(s.g.Generation, m))
	for _, content := range append([]*site.Location{loc}, loc.IfBlocks...) {
		if content.Conf.Proxy != nil {
			s.add(&q, s.b.httpServer.ExplainContent(s.g.Generation, m, loc, content))
		}
	}
	return nil
}

// dryRunRequest returns q as the request of an authorized client, because those fill the cache.
func (s *purgeSearch) dryRunRequest(q *ExplainRequest) (*httpserver.DryRunRequest, error) {
	m, err := s.g.dryRunRequest(q)
	if err != nil {
		return nil, err
	}
	m.SkipsAccess = true
	return m, nil
}

// add records the cache key that a dry run of q reached, if any.
func (s *purgeSearch) add(q *ExplainRequest, e *request.Explanation) {
	if e.CacheZone == "" {
		return
	}
	key := e.CacheKey
	if !s.isPrefix && e.CacheSliced {
		key += "bytes=*" // all slices of the URL
	}
	if !s.isPrefix || strings.HasSuffix(key, "*") {
		s.keys = append(s.keys, CacheKey{Zone: e.CacheZone, Key: key})
		return
	}
	reason := fmt.Sprintf("the cache key %q of zone %s does not end with the URL", e.CacheKey, e.CacheZone)
	if q.Method == http.MethodGet && !slices.Contains(s.skipped, reason) {
		s.skipped = append(s.skipped, reason)
	}
}

func hasLiteralPath(loc *site.Location) bool {
	return loc.Conf.Kind == config.MatchExact || isPrefixLocation(loc)
}

func isPrefixLocation(loc *site.Location) bool {
	return loc.Conf.Kind == config.MatchPrefix || loc.Conf.Kind == config.MatchPrefixSkipRegex
}

// longestPrefixLocation returns the prefix location that path would select, or nil.
func longestPrefixLocation(locations []*site.Location, path string) (longest *site.Location) {
	for _, loc := range locations {
		matches := isPrefixLocation(loc) && strings.HasPrefix(path, loc.Conf.Pattern)
		if matches && (longest == nil || len(loc.Conf.Pattern) >= len(longest.Conf.Pattern)) {
			longest = loc
		}
	}
	return longest
}

// withoutCoveredKeys sorts keys, and drops duplicates and those that start with one of the prefixes.
func withoutCoveredKeys(keys []CacheKey) (kept []CacheKey) {
	slices.SortFunc(keys, func(a, b CacheKey) int {
		return cmp.Or(cmp.Compare(a.Zone, b.Zone), cmp.Compare(strings.TrimSuffix(a.Key, "*"), strings.TrimSuffix(b.Key, "*")))
	})
	for _, k := range keys {
		if len(kept) == 0 || !kept[len(kept)-1].covers(k) {
			kept = append(kept, k)
		}
	}
	return kept
}

// covers reports whether purging k also purges other.
func (k CacheKey) covers(other CacheKey) bool {
	prefix, isPrefix := strings.CutSuffix(k.Key, "*")
	return k == other || (isPrefix && k.Zone == other.Zone && strings.HasPrefix(other.Key, prefix))
}
