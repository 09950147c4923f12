package ingresscontroller

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/node/ingress"
)

func TestSecondWriterOfStatusIsReported(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	defer server.Close()
	api := discovery.NewKubernetesAPI(&config.DiscoveryProvider{Address: server.Listener.Addr().String(), Timeout: time.Minute}, "", nil)
	defer api.Close()
	c := New(Options{API: api, UpdateStatus: true, PublishAddresses: []string{"192.0.2.1"}}, Node{})
	object := &kube.Ingress{}
	object.Metadata.Ref = kube.Ref{Namespace: "app", Name: "web"}
	object.Status.LoadBalancer.Ingress = []kube.Address{{IP: "192.0.2.2"}}
	applyChange(c.objects, kube.Ingresses, object, false)
	reports := []*ingress.Report{{Kind: kube.Ingresses.Name, Namespace: "app", Name: "web"}}
	s := &activeState{Translation: &ingress.Translation{Reports: reports}, objects: c.objects.snapshot()}
	w := &writer{Controller: c, written: map[string]time.Time{}}
	if err := w.writeAll(t.Context(), s); err != nil {
		t.Errorf("the first write: %v", err)
	}
	for key, until := range w.written {
		w.written[key] = until.Add(-rewriteInterval - time.Second)
	}
	if err := w.writeAll(t.Context(), s); err == nil || !strings.Contains(err.Error(), "another controller") {
		t.Errorf("the repeated write: %v", err)
	}
}
