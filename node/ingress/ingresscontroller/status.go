package ingresscontroller

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/ingress"
)

const (
	writePause = 200 * time.Millisecond // between two rounds
	// rewriteInterval is how long the same status is not written again, so that a second controller causes no storm of writes.
	rewriteInterval = 30 * time.Second
	// rivalMemory is how long a replaced status is remembered. If it returns meanwhile, another controller writes it.
	rivalMemory = 3 * rewriteInterval
)

// writer writes the status and the Events of Ingresses.
type writer struct {
	*Controller
	written map[string]time.Time // when each write may be repeated
	synced  map[kube.Ref]*kube.Ingress

	rivalErr    error // names the last status that another controller has written
	rivalSeenAt time.Time
}

func (c *Controller) runWriter(ctx context.Context) {
	w := &writer{Controller: c, written: map[string]time.Time{}}
	for tick.Sleep(ctx, writePause) {
		select {
		case <-c.writeWanted:
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return
		}
		if s := c.active.Load(); s != nil && c.isLeader.Load() {
			err := w.writeAll(ctx, s)
			if ctx.Err() == nil {
				c.setWriteErr(err)
			}
		}
	}
}

func (c *Controller) setWriteErr(err error) {
	if recordError(&c.writeErr, err) {
		c.logf(errorlog.Error, "cannot write to the API server: %v", err)
	}
}

// writeAll continues after a refusal, which may concern only one namespace, and returns the first error.
func (w *writer) writeAll(ctx context.Context, s *activeState) (firstErr error) {
	for key, until := range w.written {
		if time.Now().After(until) {
			delete(w.written, key)
		}
	}
	firstErr = w.writeConfigMapEvents(ctx, s.Translation)
	addresses := w.publishedAddresses()
	before := w.synced
	w.synced = map[kube.Ref]*kube.Ingress{}
	for _, r := range s.Reports {
		if r.Kind != kube.Ingresses.Name || r.Skipped != "" {
			continue
		}
		object := s.objects.Ingresses[r.Ref()]
		w.synced[r.Ref()] = object
		isChanged := before != nil && before[r.Ref()] != object
		err := cmp.Or(w.writeStatus(ctx, object, addresses), w.writeEvents(ctx, object, r, isChanged))
		firstErr = cmp.Or(firstErr, err)
		if (err != nil && discovery.StatusCode(err) == 0) || !w.isLeader.Load() {
			w.synced = before
			break
		}
	}
	if firstErr == nil && time.Since(w.rivalSeenAt) < rivalMemory {
		return w.rivalErr
	}
	return firstErr
}

// once calls write unless that has succeeded for key within interval.
func (w *writer) once(key string, interval time.Duration, write func() error) error {
	if _, isDone := w.written[key]; isDone {
		return nil
	}
	err := write()
	switch discovery.StatusCode(err) {
	case http.StatusNotFound, http.StatusConflict: // the Ingress is gone, or the Event exists
		err = nil
	}
	if err == nil {
		w.written[key] = time.Now().Add(interval)
	}
	return err
}

func (w *writer) writeStatus(ctx context.Context, object *kube.Ingress, addresses []kube.Address) error {
	ref := object.Metadata.Ref
	current, exists := w.objects.statusOf(ref)
	if len(addresses) == 0 || !exists || slices.Equal(current, addresses) {
		return nil
	}
	key := fmt.Sprint("status ", object.Metadata.UID, current, addresses)
	return w.once(key, rewriteInterval, func() error {
		var status kube.LoadBalancerStatus
		status.LoadBalancer.Ingress = addresses
		path := kube.Ingresses.Path(ref.Namespace) + "/" + ref.Name + "/status"
		if err := w.opts.API.Do(ctx, http.MethodPatch, path, map[string]any{"status": status}, nil); err != nil {
			return fmt.Errorf("the status of Ingress %s: %w", ref, err)
		}
		w.detectRival("replaced "+key, ref)
		return nil
	})
}

// detectRival records that a status was replaced. external-dns would follow two controllers back and forth.
func (w *writer) detectRival(key string, ref kube.Ref) {
	if _, isRepeated := w.written[key]; isRepeated && w.objects.watchErr() == nil {
		w.rivalErr = fmt.Errorf("another controller keeps replacing the status of Ingress %s; start one of them with --update-status=false", ref)
		w.rivalSeenAt = time.Now()
	}
	w.written[key] = time.Now().Add(rivalMemory)
}

// publishedAddresses returns the addresses for the status, sorted. There are none while they are unknown, so that a load balancer
// that is being created does not make external-dns remove records.
func (c *Controller) publishedAddresses() (list []kube.Address) {
	if !c.opts.UpdateStatus {
		return nil
	}
	names := slices.Clone(c.opts.PublishAddresses)
	if service := c.objects.service(c.opts.PublishService); service != nil && len(names) == 0 {
		names = addressesOf(service)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if _, err := netip.ParseAddr(name); err == nil {
			list = append(list, kube.Address{IP: name})
		} else if name != "" && name != "None" {
			list = append(list, kube.Address{Hostname: name})
		}
	}
	return list
}

func addressesOf(service *kube.Service) []string {
	names := slices.Clone(service.Spec.ExternalIPs)
	switch service.Spec.Type {
	case "LoadBalancer":
		for _, a := range service.Status.LoadBalancer.Ingress {
			names = append(names, cmp.Or(a.IP, a.Hostname))
		}
	case "ExternalName":
		names = append(names, service.Spec.ExternalName)
	default:
		if len(names) == 0 {
			names = append(names, service.Spec.ClusterIP)
		}
	}
	return names
}

// worstFindings returns the findings that need attention, those that close a path first, and not too many.
func worstFindings(r *ingress.Report) (list []ingress.Finding) {
	const limit = 10
	for _, isClosed := range []bool{true, false} {
		for _, f := range r.Findings {
			if f.NeedsAttention() && (f.Outcome == ingress.Closed) == isClosed && len(list) < limit {
				list = append(list, f)
			}
		}
	}
	return list
}
