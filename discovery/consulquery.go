package discovery

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/weir-lb/weir/internal/tick"
)

// leaderPollInterval is how often a watch checks whether Consul has a leader again. Nothing changes without one.
const leaderPollInterval = 2 * time.Second

// consulMeta is what the headers of a Consul response say about its content.
type consulMeta struct {
	index         uint64
	stale         bool // Consul has no leader, so the content may be outdated
	streamed      bool // it comes from the streaming backend
	filtered      bool // Consul says that ACLs hide some of it
	marksFiltered bool // this version of Consul would say so
	anonymous     bool // the request had no token, so Consul would not say so
}

// nextIndex returns the index for the blocking query that follows one with the given index. Without a leader it first waits.
func (m *consulMeta) nextIndex(ctx context.Context, index uint64) uint64 {
	switch {
	case m.stale:
		tick.Sleep(ctx, leaderPollInterval)
		return 0
	case m.index < index: // the index went backward: Consul was restored from a snapshot or replaced
		return 0
	}
	return max(m.index, 1) // with index 0, Consul would respond at once instead of blocking
}

// query reads from the datacenter's leader, or from any server while there is no leader, and passes the response to decode.
// Unless index is 0, it is a blocking query. filter is an expression that selects elements, or empty.
func (d *consulDatacenter) query(ctx context.Context, path, filter string, index uint64, decode func(*registryResponse) error) (consulMeta, error) {
	params := url.Values{}
	if d.name != "" {
		params.Set("dc", d.name)
	}
	if filter != "" {
		params.Set("filter", filter)
	}
	r, stale, err := d.get(ctx, path, params, index)
	if err != nil {
		return consulMeta{}, err
	}
	defer r.close()
	backend := r.header.Get("X-Consul-Query-Backend")
	meta := consulMeta{
		stale:         stale,
		streamed:      backend == "streaming",
		filtered:      r.header.Get("X-Consul-Results-Filtered-By-ACLs") == "true",
		marksFiltered: backend != "" && r.header.Get("X-Consul-Default-Acl-Policy") != "", // neither is sent by older versions
		anonymous:     r.token == "" || r.token == "anonymous",
	}
	meta.index, err = strconv.ParseUint(r.header.Get("X-Consul-Index"), 10, 64)
	if err != nil {
		return meta, errors.New("the response has no valid X-Consul-Index header; check that the address is Consul's HTTP API")
	}
	if err := decode(r); err != nil {
		return meta, err
	}
	r.drain()
	return meta, nil
}

// get sends a query. Without a leader, Consul holds a consistent read for seconds before it fails. So the first query, and the
// first after a failure, is a stale read, whose response tells whether there is a leader.
func (d *consulDatacenter) get(ctx context.Context, path string, params url.Values, index uint64) (r *registryResponse, stale bool, err error) {
	if !d.hasLeader.Load() {
		params.Set("stale", "")
		r, err = d.client.get(ctx, path, params, responseWait{})
		if err != nil || r.header.Get("X-Consul-Knownleader") == "false" {
			return r, true, err
		}
		r.drain()
		r.close()
		d.hasLeader.Store(true)
		params.Del("stale")
	}
	var wait time.Duration
	if index > 0 {
		params.Set("index", strconv.FormatUint(index, 10))
		params.Set("wait", longPollTimeout.String())
		wait = longPollTimeout + longPollTimeout/16 // Consul adds up to 1/16 of the wait time as jitter
	}
	r, err = d.client.get(ctx, path, params, responseWait{header: wait})
	if err != nil && ctx.Err() == nil {
		d.hasLeader.Store(false)
	}
	return r, false, err
}

// status returns the status code of a request to the agent itself. It returns an error if the agent fails.
func (d *consulDatacenter) status(ctx context.Context, path string) (int, error) {
	r, err := d.client.get(ctx, path, nil, responseWait{})
	if err == nil {
		r.drain()
		r.close()
		return http.StatusOK, nil
	}
	if code := StatusCode(err); code != 0 && code != http.StatusInternalServerError {
		return code, nil
	}
	return 0, err
}
