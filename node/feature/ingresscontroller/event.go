package ingresscontroller

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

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
	if isChanged && !r.IsClosed() {
		revision, _ := json.Marshal(object) // cannot fail for these fields
		synced := event{kind: "Normal", reason: "Sync", message: "the Ingress is in effect", revision: string(revision)}
		err = cmp.Or(err, w.writeEvent(ctx, object, synced))
	}
	return err
}

// writeEvent creates an Event whose name follows from its content, so that a new leader does not repeat it.
func (w *writer) writeEvent(ctx context.Context, object *kube.Ingress, e event) error {
	meta := &object.Metadata
	id := sha256.Sum256([]byte(meta.UID + "\n" + e.message + "\n" + e.revision))
	name := fmt.Sprintf("%s.%x", strings.TrimRight(fmt.Sprintf("%.200s", meta.Name), ".-"), id[:10])
	return w.once("event "+name, eventRepeatInterval, func() error {
		now := time.Now().UTC().Format(time.RFC3339)
		body := map[string]any{
			"metadata": map[string]string{"name": name},
			"involvedObject": map[string]string{
				"apiVersion": "networking.k8s.io/v1", "kind": kube.Ingresses.Name, "namespace": meta.Namespace, "name": meta.Name, "uid": meta.UID,
			},
			"type":           e.kind,
			"reason":         e.reason,
			"message":        e.message,
			"source":         map[string]string{"component": "weir"},
			"count":          1,
			"firstTimestamp": now,
			"lastTimestamp":  now,
		}
		if err := w.opts.API.Do(ctx, http.MethodPost, "/api/v1/namespaces/"+meta.Namespace+"/events", body, nil); err != nil {
			return fmt.Errorf("an Event for Ingress %s: %w", meta.Ref, err)
		}
		return nil
	})
}
