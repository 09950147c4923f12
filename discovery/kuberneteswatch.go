package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/weir-lb/weir/internal/tick"
)

// kubernetesResource lists and watches the objects at a path of the Kubernetes API, decoded as T.
type kubernetesResource[T any] struct {
	client     *registryClient
	path       string
	selector   url.Values
	headerWait time.Duration // see responseWait

	version          string // the resourceVersion of the last list or event
	pageSize         int    // of the next list; 0 for maxListPageSize
	mayHaveRestarted bool   // the connection to the server has failed since version was checked
}

func (k *kubernetesResource[T]) query(params url.Values) url.Values {
	maps.Copy(params, k.selector)
	return params
}

// watchHandler receives what happens to a watch.
type watchHandler[T any] struct {
	started     func() // the server has accepted a request
	apply       func(object *T, isDeleted bool) error
	interrupted func(err error) // changes are missing until the next call of started
}

// follow applies the changes after k.version until it needs a new list. That costs a server far more than a watch, so follow resumes
// after an overload or a lost connection. resumed reports whether it has sent more than one request.
func (k *kubernetesResource[T]) follow(ctx context.Context, limiter *rateLimiter, h watchHandler[T]) (resumed bool, err error) {
	k.mayHaveRestarted = false
	for failures := 0; ctx.Err() == nil; resumed = true {
		err := k.watch(ctx, h)
		isDisconnected := errors.Is(err, errRequestFailed) || errors.Is(err, errRequestTimedOut) || errors.Is(err, errIncompleteResponse)
		switch {
		case err == nil:
			failures = 0
			tick.Sleep(ctx, limiter.reserve(minPublishInterval))
		case isDisconnected, StatusCode(err) == http.StatusTooManyRequests:
			failures++
			k.mayHaveRestarted = k.mayHaveRestarted || isDisconnected
			h.interrupted(err)
			tick.Sleep(ctx, registryRetryDelay(failures, err))
		default:
			return resumed, err
		}
	}
	return resumed, ctx.Err()
}

// watch applies the changes after k.version. It returns nil when the server ends the watch.
func (k *kubernetesResource[T]) watch(ctx context.Context, h watchHandler[T]) error {
	query := k.query(url.Values{
		"watch":               {"1"},
		"resourceVersion":     {k.version},
		"allowWatchBookmarks": {"true"},
		"timeoutSeconds":      {strconv.Itoa(int(longPollTimeout.Seconds()))},
	})
	r, err := k.client.get(ctx, k.path, query, responseWait{header: k.headerWait, stream: longPollTimeout})
	if err != nil {
		return err
	}
	defer r.close()
	if k.mayHaveRestarted {
		if err := k.checkVersion(ctx); err != nil {
			return err
		}
		k.mayHaveRestarted = false
	}
	h.started()
	for {
		var e watchEvent
		err := r.decode(&e)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = k.applyEvent(&e, h.apply)
		}
		if err != nil {
			return err
		}
	}
}

// watchEvent is an event of a watch. Object is a Status if Type is ERROR.
type watchEvent struct {
	Type   string
	Object json.RawMessage
}

func (k *kubernetesResource[T]) applyEvent(e *watchEvent, apply func(object *T, isDeleted bool) error) error {
	var common struct {
		Metadata struct{ ResourceVersion boundedString }
		statusError
	}
	object := new(T)
	err := json.Unmarshal(e.Object, &common)
	isChange := e.Type == "ADDED" || e.Type == "MODIFIED" || e.Type == "DELETED"
	if err == nil && isChange {
		err = json.Unmarshal(e.Object, object)
	}
	k.version = cmp.Or(string(common.Metadata.ResourceVersion), k.version)
	switch {
	case !isChange && e.Type != "ERROR" && e.Type != "BOOKMARK":
		return fmt.Errorf("malformed response: unknown event type %.32q", e.Type)
	case err != nil:
		return fmt.Errorf("malformed response: %.200s", err)
	case e.Type == "ERROR":
		return &common.statusError
	case isChange:
		return apply(object, e.Type == "DELETED")
	}
	return nil
}
