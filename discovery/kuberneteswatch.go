package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"strconv"
)

// listPageSize is the number of objects in one response of a list.
const listPageSize = 500

// kubernetesResource lists and watches the objects at a path of the Kubernetes API, decoded as T.
type kubernetesResource[T any] struct {
	client   *registryClient
	path     string
	selector url.Values
	version  string // the resourceVersion of the last list or event
}

func (k *kubernetesResource[T]) query(params url.Values) url.Values {
	maps.Copy(params, k.selector)
	return params
}

// list passes all objects to put, page by page. It fails if there seem to be more than limit.
func (k *kubernetesResource[T]) list(ctx context.Context, limit int, put func(*T) error) error {
	query := k.query(url.Values{"limit": {strconv.Itoa(listPageSize)}})
	for range limit / listPageSize {
		r, err := k.client.get(ctx, k.path, query, 0, 0)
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

// watch applies the changes after k.version. It calls started once the server has accepted the request, and returns nil when the
// server ends the watch.
func (k *kubernetesResource[T]) watch(ctx context.Context, started func(), apply func(object *T, isDeleted bool) error) error {
	query := k.query(url.Values{
		"watch":               {"1"},
		"resourceVersion":     {k.version},
		"allowWatchBookmarks": {"true"},
		"timeoutSeconds":      {strconv.Itoa(int(longPollTimeout.Seconds()))},
	})
	r, err := k.client.get(ctx, k.path, query, 0, longPollTimeout)
	if err != nil {
		return err
	}
	defer r.close()
	started()
	for {
		var e watchEvent
		err := r.decode(&e)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = k.applyEvent(&e, apply)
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
