package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"github.com/weir-lb/weir/internal/tick"
)

// The number of objects in one response of a list is divided by listPageDivisor after each timeout.
const (
	maxListPageSize = 500
	minListPageSize = 4
	listPageDivisor = 5
)

// maxPageAttempts limits the requests for a page that an overloaded server refuses.
const maxPageAttempts = 10

// list passes all objects to put, page by page. It fails if there seem to be more than limit.
func (k *kubernetesResource[T]) list(ctx context.Context, limit int, put func(*T) error) error {
	k.pageSize = cmp.Or(k.pageSize, maxListPageSize)
	err := k.listPages(ctx, limit, put)
	switch {
	case isTooSlow(err):
		k.pageSize = max(k.pageSize/listPageDivisor, minListPageSize)
	case err == nil, StatusCode(err) == http.StatusGone: // the version of a list expires if it has too many pages
		k.pageSize = maxListPageSize
	}
	return err
}

// isTooSlow reports whether either side may have given up on a response. Once the server has begun the body, it can only cut it off.
func isTooSlow(err error) bool {
	return errors.Is(err, errRequestTimedOut) || errors.Is(err, errIncompleteResponse) || StatusCode(err) == http.StatusGatewayTimeout
}

func (k *kubernetesResource[T]) listPages(ctx context.Context, limit int, put func(*T) error) error {
	query := k.query(url.Values{"limit": {strconv.Itoa(k.pageSize)}})
	for range limit / k.pageSize {
		r, err := k.getPage(ctx, query)
		if err != nil {
			return err
		}
		next, err := k.decodePage(r, put)
		r.close()
		if err != nil || next == "" {
			return err
		}
		query.Set("continue", next)
	}
	return errors.New("the list has too many pages")
}

// getPage requests a page. In the middle of a list it waits for an overloaded server, which would otherwise send all pages again.
func (k *kubernetesResource[T]) getPage(ctx context.Context, query url.Values) (*registryResponse, error) {
	for attempt := 1; ; attempt++ {
		r, err := k.client.get(ctx, k.path, query, responseWait{header: k.headerWait})
		if StatusCode(err) != http.StatusTooManyRequests || !query.Has("continue") || attempt == maxPageAttempts {
			return r, err
		}
		tick.Sleep(ctx, registryRetryDelay(attempt, err))
	}
}

// decodePage passes the objects of one page to put, and returns the token for the next page, if any.
func (k *kubernetesResource[T]) decodePage(r *registryResponse, put func(*T) error) (next string, err error) {
	var metadata struct{ ResourceVersion, Continue string }
	err = r.decodeElements('{', func(name string) error {
		switch name {
		case "metadata":
			return r.decode(&metadata)
		case "items":
			return r.decodeElements('[', func(string) error {
				object := new(T)
				if err := r.decode(object); err != nil {
					return err
				}
				return put(object)
			})
		}
		return r.decode(new(json.RawMessage))
	})
	if err != nil {
		return "", err
	}
	if metadata.ResourceVersion == "" {
		return "", errors.New("the response has no resourceVersion; check that the address is the Kubernetes API server")
	}
	r.drain()
	k.version = metadata.ResourceVersion
	return metadata.Continue, nil
}

// checkVersion fails with 410 Gone if the server is behind k.version, as after a restore of etcd. It accepts a watch from such a
// version, but sends nothing.
func (k *kubernetesResource[T]) checkVersion(ctx context.Context) error {
	probe := *k
	r, err := probe.getPage(ctx, probe.query(url.Values{"limit": {"1"}}))
	if err != nil {
		return err
	}
	defer r.close()
	if _, err := probe.decodePage(r, func(*T) error { return nil }); err != nil {
		return err
	}
	if cmp.Or(cmp.Compare(len(probe.version), len(k.version)), cmp.Compare(probe.version, k.version)) < 0 { // as decimal numbers
		return &statusError{Code: http.StatusGone, Message: "the server has returned to an older resourceVersion"}
	}
	return nil
}
