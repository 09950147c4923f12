package ingresscontroller

import (
	"context"
	"net/http"

	"github.com/weir-lb/weir/discovery"
)

// readFormerSecret returns the secret that earlier charts generated under the name of the StatefulSet, or nil. That object cannot simply
// be rendered empty, because Helm and kubectl would then delete its data.
func (o *Options) readFormerSecret(ctx context.Context) ([]byte, error) {
	text, _, err := o.readSecret(ctx, o.Cluster.StatefulSet.Name)
	if discovery.StatusCode(err) == http.StatusNotFound {
		return nil, nil
	}
	return text, err
}
