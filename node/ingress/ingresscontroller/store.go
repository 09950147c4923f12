package ingresscontroller

import (
	"context"
	"maps"
	"reflect"
	"strings"
	"sync"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/node/ingress"
)

// objectStore holds the objects that the watches have delivered, and which of them have changed since the last snapshot.
type objectStore struct {
	opts          *Options
	changed       chan struct{}
	statusChanged chan struct{}

	mu       sync.Mutex
	objects  *kube.Objects
	statuses map[kube.Ref][]kube.Address // of the Ingresses, whose objects have none, so that a new status needs no translation
	pending  map[ingress.Dependency]bool
	watches  map[string]*watchState // by path
}

type watchState struct {
	hasListed bool
	err       error
}

func newObjectStore(o *Options, statusChanged chan struct{}) *objectStore {
	return &objectStore{
		opts:          o,
		changed:       make(chan struct{}, 1),
		statusChanged: statusChanged,
		objects:       kube.NewObjects(),
		statuses:      map[kube.Ref][]kube.Address{},
		pending:       map[ingress.Dependency]bool{},
	}
}

// setObject stores an object, or removes it if that is nil. An object that equals the old one in the fields that matter changes
// nothing. s.mu must be held.
func setObject[T any](s *objectStore, kind *kube.Kind[T], ref kube.Ref, object *T) {
	if in, ok := any(object).(*kube.Ingress); ok {
		s.takeStatus(ref, in)
	}
	all := kind.In(s.objects)
	switch {
	case reflect.DeepEqual(all[ref], object):
		return
	case object == nil:
		delete(all, ref)
	default:
		all[ref] = object
	}
	s.pending[ingress.Dependency{Kind: kind.Name, Ref: ref}] = true
	notify(s.changed)
	if kind.Name == kube.Services.Name && ref == s.opts.PublishService {
		notify(s.statusChanged)
	}
}

// takeStatus moves the status out of an Ingress, which may be nil, and drops the annotations of other programs.
func (s *objectStore) takeStatus(ref kube.Ref, in *kube.Ingress) {
	if in == nil {
		delete(s.statuses, ref)
		return
	}
	s.statuses[ref] = in.Status.LoadBalancer.Ingress
	in.Status = kube.LoadBalancerStatus{}
	notify(s.statusChanged)
	maps.DeleteFunc(in.Metadata.Annotations, func(key, _ string) bool { return !s.opts.ReadsAnnotation(key) })
	if len(in.Metadata.Annotations) == 0 {
		in.Metadata.Annotations = nil
	}
}

// replaceObjects replaces the objects of a namespace, or of all if that is empty.
func replaceObjects[T any](s *objectStore, kind *kube.Kind[T], namespace string, list []*T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	listed := make(map[kube.Ref]bool, len(list))
	for _, object := range list {
		ref := *kind.RefOf(object)
		listed[ref] = true
		setObject(s, kind, ref, object)
	}
	for ref := range kind.In(s.objects) {
		if !listed[ref] && (namespace == "" || ref.Namespace == namespace) {
			setObject(s, kind, ref, nil)
		}
	}
}

// awaitChange waits until every watch has delivered a list, and an Ingress, an IngressClass or one of the dependencies has changed.
// With nil dependencies, it waits for no change. It returns false if ctx is done.
func (s *objectStore) awaitChange(ctx context.Context, dependencies map[ingress.Dependency]bool) bool {
	for !s.hasChange(dependencies) {
		select {
		case <-s.changed:
		case <-ctx.Done():
			return false
		}
	}
	return ctx.Err() == nil
}

func (s *objectStore) hasChange(dependencies map[ingress.Dependency]bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isComplete := len(s.watches) > 0
	for _, w := range s.watches {
		isComplete = isComplete && w.hasListed
	}
	maps.DeleteFunc(s.pending, func(d ingress.Dependency, _ bool) bool {
		return !dependencies[d] && !strings.HasPrefix(d.Kind, kube.Ingresses.Name)
	})
	return isComplete && (dependencies == nil || len(s.pending) > 0)
}

// snapshot returns the objects. Later changes count for the next awaitChange.
func (s *objectStore) snapshot() *kube.Objects {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = map[ingress.Dependency]bool{}
	return s.objects.Clone()
}

func (s *objectStore) statusOf(ref kube.Ref) (addresses []kube.Address, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	addresses, exists = s.statuses[ref]
	return addresses, exists
}

func (s *objectStore) service(ref kube.Ref) *kube.Service {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.objects.Services[ref]
}
