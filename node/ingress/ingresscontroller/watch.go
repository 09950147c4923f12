package ingresscontroller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
)

// ingressNamespaces returns the namespaces whose Ingresses are served. "" stands for all.
func (o *Options) ingressNamespaces() []string {
	if len(o.Namespaces) == 0 {
		return []string{""}
	}
	return slices.Compact(slices.Sorted(slices.Values(o.Namespaces)))
}

// namespacesWith returns ingressNamespaces and those of some objects, which may be zero.
func (o *Options) namespacesWith(refs ...kube.Ref) []string {
	list := o.ingressNamespaces()
	for _, ref := range refs {
		if list[0] != "" && ref.Namespace != "" && !slices.Contains(list, ref.Namespace) {
			list = append(list, ref.Namespace)
		}
	}
	return list
}

// source reads the objects of one kind in one namespace, or in all.
type source struct {
	path  string
	list  func(ctx context.Context, api *discovery.KubernetesAPI, s *objectStore) error
	watch func(ctx context.Context, c *Controller, report func(error))
}

// sources returns what a translation needs.
func (o *Options) sources() []source {
	return slices.Concat(
		sourcesOf(kube.IngressClasses, []string{""}),
		sourcesOf(kube.Ingresses, o.ingressNamespaces()),
		sourcesOf(kube.Services, o.namespacesWith(o.DefaultBackend, o.PublishService)),
		sourcesOf(kube.Secrets, o.namespacesWith(o.DefaultCertificate)),
		sourcesOf(kube.ConfigMaps, o.namespacesWith(o.ConfigMap, o.TCPServices, o.UDPServices)),
	)
}

func sourcesOf[T any](kind *kube.Kind[T], namespaces []string) (all []source) {
	for _, namespace := range namespaces {
		path := kind.Path(namespace)
		list := func(ctx context.Context, api *discovery.KubernetesAPI, s *objectStore) error {
			objects, err := discovery.ListKubernetes[T](ctx, api, path, kind.Selector)
			replaceObjects(s, kind, namespace, objects)
			return err
		}
		watch := func(ctx context.Context, c *Controller, report func(error)) {
			w := discovery.KubernetesWatch[T]{
				Path:     path,
				Selector: kind.Selector,
				Tasks:    c.node.Tasks,
				Replace:  func(objects []*T) { replaceObjects(c.objects, kind, namespace, objects) },
				Apply:    func(object *T, isDeleted bool) { applyChange(c.objects, kind, object, isDeleted) },
				Report:   report,
			}
			w.Run(ctx, c.opts.API)
		}
		all = append(all, source{path: path, list: list, watch: watch})
	}
	return all
}

func applyChange[T any](s *objectStore, kind *kube.Kind[T], object *T, isDeleted bool) {
	ref := *kind.RefOf(object)
	if isDeleted {
		object = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	setObject(s, kind, ref, object)
}

// ListObjects returns the objects that a controller with these options would translate now.
func ListObjects(ctx context.Context, o Options) (*kube.Objects, error) {
	s := newObjectStore(&o, nil)
	for _, src := range o.sources() {
		if err := src.list(ctx, o.API, s); err != nil {
			return nil, fmt.Errorf("cannot list %s: %w", src.path, err)
		}
	}
	return s.snapshot(), nil
}

func (c *Controller) runWatches(ctx context.Context) {
	sources := c.opts.sources()
	for _, namespace := range c.opts.namespacesWith(c.opts.DefaultBackend) {
		watch := func(ctx context.Context, c *Controller, report func(error)) {
			c.endpoints.Follow(ctx, c.opts.API, namespace, c.node.Tasks, report)
		}
		sources = append(sources, source{path: discovery.EndpointSlicePath(namespace), watch: watch})
	}
	c.objects.expectWatches(sources)
	defer c.opts.API.Close()
	var running task.Group
	defer running.Wait()
	for _, src := range sources {
		running.Go(func() { src.watch(ctx, c, func(err error) { c.reportWatch(src.path, err) }) })
	}
}

func (s *objectStore) expectWatches(sources []source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watches = map[string]*watchState{}
	for _, src := range sources {
		s.watches[src.path] = &watchState{}
	}
}

// reportWatch records the state of a watch, and logs a change of it.
func (c *Controller) reportWatch(path string, err error) {
	s := c.objects
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[path]
	switch {
	case err == nil && w.err != nil:
		c.logf(errorlog.Notice, "watching %s again", path)
	case err != nil && (w.err == nil || w.err.Error() != err.Error()):
		c.logf(errorlog.Error, "cannot watch %s: %v", path, err)
	}
	w.err = err
	w.hasListed = w.hasListed || err == nil
	notify(s.changed)
}

// watchErr returns the error of one failing watch, or nil.
func (s *objectStore) watchErr() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(s.watches)) {
		if err := s.watches[path].err; err != nil {
			return errors.New(path + ": " + err.Error())
		}
	}
	return nil
}
