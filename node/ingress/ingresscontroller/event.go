package ingresscontroller

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/node/ingress"
)

// eventRepeatInterval is how often the Event of a lasting problem is offered again, because the API server deletes Events after an hour.
const eventRepeatInterval = 10 * time.Minute

// eventReasons holds the reason of the Event for each outcome that needs attention.
var eventReasons = map[ingress.Outcome]string{ingress.Closed: "Rejected", ingress.Ignored: "AnnotationIgnored", ingress.Warning: "Incomplete"}

type event struct {
	kind, reason, message string
	revision              string // distinguishes Events with the same message
}

// writeEvents writes an Event for each problem of an Ingress, and one if it has changed and is in effect.
func (w *writer) writeEvents(ctx context.Context, object *kube.Ingress, r *ingress.Report, isChanged bool) (err error) {
	for _, f := range worstFindings(r) {
		message := f.String()
		if f.Outcome == ingress.Closed {
			message += " (requests get 503)"
		}
		err = cmp.Or(err, w.writeEvent(ctx, object, event{kind: "Warning", reason: eventReasons[f.Outcome], message: message}))
	}
	if isChanged && !r.IsClosed() && !w.opts.DisableSyncEvents {
		revision, _ := json.Marshal(object) // cannot fail for these fields
		synced := event{kind: "Normal", reason: "Sync", message: "the Ingress is in effect", revision: string(revision)}
		err = cmp.Or(err, w.writeEvent(ctx, object, synced))
	}
	return err
}

func (w *writer) writeEvent(ctx context.Context, object *kube.Ingress, e event) error {
	meta := &object.Metadata
	about := objectReference{APIVersion: "networking.k8s.io/v1", Kind: kube.Ingresses.Name, Namespace: meta.Namespace, Name: meta.Name, UID: meta.UID}
	return w.once("event "+e.name(about), eventRepeatInterval, func() error { return w.createEvent(ctx, about, e) })
}

// writeConfigMapEvents writes an Event for each problem of the controller's ConfigMaps.
func (w *writer) writeConfigMapEvents(ctx context.Context, t *ingress.Translation) (err error) {
	for _, r := range append(slices.Clip(t.Reports), t.RejectedSettings) {
		if r == nil || r.Kind != kube.ConfigMaps.Name {
			continue
		}
		var events []event
		for _, f := range r.Findings {
			e := event{kind: "Warning", reason: eventReasons[f.Outcome], message: f.String()}
			if f.Outcome == ingress.Ignored {
				e.reason = "KeyIgnored"
			}
			if f.Outcome == ingress.Closed {
				e.message += " (the previous settings stay in effect, and no new replica becomes ready)"
			}
			if f.NeedsAttention() {
				events = append(events, e)
			}
		}
		if events != nil {
			write := func() error { return w.createConfigMapEvents(ctx, r.Ref(), events) }
			err = cmp.Or(err, w.once(fmt.Sprint("events ", r.Ref(), events), eventRepeatInterval, write))
		}
	}
	return err
}

// createConfigMapEvents asks for the UID first, which the store does not keep, and by which "kubectl describe" finds Events.
func (w *writer) createConfigMapEvents(ctx context.Context, ref kube.Ref, events []event) error {
	type object struct{ Metadata struct{ UID string } }
	selector := url.Values{"fieldSelector": {"metadata.name=" + ref.Name}}
	list, err := discovery.ListKubernetes[object](ctx, w.opts.API, kube.ConfigMaps.Path(ref.Namespace), selector)
	if err != nil || len(list) == 0 {
		return err
	}
	about := objectReference{APIVersion: "v1", Kind: kube.ConfigMaps.Name, Namespace: ref.Namespace, Name: ref.Name, UID: list[0].Metadata.UID}
	for _, e := range events {
		if err := w.createEvent(ctx, about, e); err != nil && discovery.StatusCode(err) != http.StatusConflict {
			return err
		}
	}
	return nil
}

// objectReference is the object that an Event is about.
type objectReference struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Namespace  string `json:"namespace"`
	Name       string `json:"name"`
	UID        string `json:"uid"`
}

// name returns a name that follows from the content, so that a new leader does not repeat the Event.
func (e event) name(about objectReference) string {
	id := sha256.Sum256([]byte(about.UID + "\n" + e.message + "\n" + e.revision))
	return fmt.Sprintf("%s.%x", strings.TrimRight(fmt.Sprintf("%.200s", about.Name), ".-"), id[:10])
}

func (w *writer) createEvent(ctx context.Context, about objectReference, e event) error {
	now := time.Now().UTC().Format(time.RFC3339)
	body := map[string]any{
		"metadata":       map[string]string{"name": e.name(about)},
		"involvedObject": about,
		"type":           e.kind,
		"reason":         e.reason,
		"message":        e.message,
		"source":         map[string]string{"component": "weir"},
		"count":          1,
		"firstTimestamp": now,
		"lastTimestamp":  now,
	}
	if err := w.opts.API.Do(ctx, http.MethodPost, "/api/v1/namespaces/"+about.Namespace+"/events", body, nil); err != nil {
		return fmt.Errorf("an Event for %s %s/%s: %w", about.Kind, about.Namespace, about.Name, err)
	}
	return nil
}
