package cache

import (
	"bytes"
	"errors"
	"html"
	"net/http"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// purgeKey serves a request that meets a condition of proxy_cache_purge, as NGINX Plus does. A key that ends in "*" is
// a prefix. It responds with 204, with 404 if nothing matched, or with 500 if entries may remain.
func (c *Cache) purgeKey(r *request.Request, z *Zone) request.Action {
	key := c.cacheKey(r)
	if r.EvalFailed() {
		return r.Reject(http.StatusInternalServerError)
	}
	switch found, err := z.purgeEverywhere(key); {
	case err != nil:
		return r.Reject(http.StatusInternalServerError)
	case !found:
		return r.Reject(http.StatusNotFound)
	}
	return r.Reject(http.StatusNoContent)
}

// PurgeHandler implements the forms of proxy_cache_purge that the module ngx_cache_purge defines.
type PurgeHandler struct {
	cache  *Cache              // supplies the zone and the key
	method *config.PurgeMethod // nil in a purge location, where every request purges
}

// NewPurgeHandler compiles the purge of a location that has a config.PurgeLocation or a config.PurgeMethod. For the
// latter, the handler must run before the proxy.
func NewPurgeHandler(o Options) (*PurgeHandler, error) {
	conf := &o.Location.UpstreamSettings().Cache
	if p := o.Location.CachePurge; p != nil {
		conf = &config.CacheSettings{Zone: p.Zone, Key: p.Key}
	}
	c := &Cache{setProxyHost: o.SetProxyHost, keySuffix: o.KeySuffix, findZone: o.FindZone}
	c.CacheSettings = conf
	return &PurgeHandler{cache: c, method: conf.PurgeMethod}, c.compileVariables(o.Variables, conf)
}

// Serve implements request.Handler. It responds with 200, with 404 if the key was not cached, or with 403 if the client
// may not purge.
func (h *PurgeHandler) Serve(r *request.Request) request.Action {
	if h.method != nil && string(r.MethodName()) != h.method.Name {
		return request.Next
	}
	if !h.allows(r.Client) {
		r.Explainf("cache: client %s may not purge", r.ClientAddrText)
		return r.Reject(http.StatusForbidden)
	}
	z, ok := h.cache.resolveZone(r)
	switch {
	case !ok:
		return r.Reject(http.StatusInternalServerError)
	case z == nil:
		return r.Reject(http.StatusNotFound)
	}
	if h.cache.setProxyHost != nil {
		h.cache.setProxyHost(r)
	}
	key := h.cache.cacheKey(r)
	purge := z.removeEverywhere
	if h.method != nil && h.method.WholeZone {
		key = []byte("*")
		purge = z.purgeEverywhere
	}
	switch {
	case r.EvalFailed():
		return r.Reject(http.StatusInternalServerError)
	case r.Explanation != nil:
		r.Explainf("cache %q: key %q would be purged", z.Name(), key)
		return request.Done
	}
	switch found, err := purge(key); {
	case err != nil:
		return r.Reject(http.StatusInternalServerError)
	case !found:
		return r.Reject(http.StatusNotFound)
	}
	path := z.PathOf(key)
	if h.method != nil && h.method.WholeZone {
		path = z.Dir()
	}
	return sendPurgedPage(r, string(key), path)
}

func (h *PurgeHandler) allows(client netip.Addr) bool {
	if h.method == nil || len(h.method.From) == 0 {
		return true
	}
	return slices.ContainsFunc(h.method.From, func(network netip.Prefix) bool { return network.Contains(client.Unmap().WithZone("")) })
}

// sendPurgedPage confirms a purge in the words of ngx_cache_purge, which scripts and plugins look for.
func sendPurgedPage(r *request.Request, key, path string) request.Action {
	r.Response.Status = http.StatusOK
	r.Response.ContentType = []byte("text/html")
	return r.SendBody([]byte("<html>\r\n<head><title>Successful purge</title></head>\r\n<body>\r\n<center><h1>Successful purge</h1>\r\n" +
		"<br>Key : " + html.EscapeString(key) + "\r\n<br>Path: " + html.EscapeString(path) + "\r\n</center>\r\n</body>\r\n</html>\r\n"))
}

// purgeEverywhere purges a key, or a prefix that ends in "*", in all processes and on all nodes. found describes this
// node. The store logs errors.
func (z *Zone) purgeEverywhere(key []byte) (found bool, err error) {
	found, err = z.Purge(key)
	found = z.propagatePurge(key) || found
	return found, errors.Join(err, z.SyncPurges(key))
}

// removeEverywhere is like purgeEverywhere, but a final "*" is part of the key.
func (z *Zone) removeEverywhere(key []byte) (found bool, err error) {
	if !bytes.HasSuffix(key, []byte("*")) {
		return z.purgeEverywhere(key)
	}
	found, err = z.Remove(key)
	z.propagatePurge(narrowestPurge(key))
	return found, errors.Join(err, z.SyncRemoval(key))
}

// narrowestPurge returns the key or prefix that covers key. Messages cannot quote a final "*".
func narrowestPurge(key []byte) []byte {
	if bytes.HasSuffix(key, []byte("*")) {
		return slices.Concat(key, []byte("*"))
	}
	return key
}

// propagatePurge repeats a purge request on the other nodes and in this node's other processes. It reports whether
// those processes had an entry.
func (z *Zone) propagatePurge(key []byte) (found bool) {
	found = z.purgeInOtherProcesses(key, true)
	if f := z.zoneSet.purgeObserver.Load(); f != nil {
		(*f)(z.Name(), key)
	}
	return found
}

// invalidate removes the entries for a key after a successful unsafe request. Unlike purgeKey it treats "*" literally,
// so that clients cannot empty the cache.
func (z *Zone) invalidate(keyText []byte) {
	_, _ = z.Remove(keyText) // the store logs errors; the response is valid regardless
	z.purgeInOtherProcesses(keyText, false)
}

// PurgeForwarder repeats the removal of a key in the other weir processes during a binary upgrade, and reports whether
// they had an entry. explicit is true for a purge request, whose key may be a prefix, and false for an invalidation.
type PurgeForwarder func(z *Zone, key string, explicit bool) (found bool)

// SetPurgeForwarder registers f to be called after each purge and invalidation.
func (s *ZoneSet) SetPurgeForwarder(f PurgeForwarder) { s.purgeForwarder.Store(&f) }

// OnPurgeRequest registers f to be called after each purge request, but not after invalidations.
func (s *ZoneSet) OnPurgeRequest(f func(zone string, key []byte)) { s.purgeObserver.Store(&f) }

func (z *Zone) purgeInOtherProcesses(key []byte, explicit bool) (found bool) {
	f := z.zoneSet.purgeForwarder.Load()
	return f != nil && (*f)(z, string(key), explicit)
}
