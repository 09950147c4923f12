package ingresscontroller

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/transport"
)

// The chart creates an empty Secret, and the first pod fills it. The permission to create Secrets cannot be limited to a name, and would
// yield the token of any service account in the namespace.

const (
	secretKey = "cluster.secret"
	// secretCheckInterval is shorter than the default shutdown delay, so that the pods of a rolling update find the secret again.
	secretCheckInterval = 5 * time.Second
)

type secretObject struct {
	Metadata objectMeta        `json:"metadata"`
	Data     map[string][]byte `json:"data"`
}

func (o *Options) managesSecret() bool { return o.isStatefulSet() && o.Cluster.SecretFile == "" }

func (o *Options) secretPath(name string) string {
	return kube.Secrets.Path(o.Cluster.StatefulSet.Namespace) + "/" + name
}

func (o *Options) readSecret(ctx context.Context, name string) (text []byte, version string, err error) {
	var object secretObject
	if err := o.API.Do(ctx, http.MethodGet, o.secretPath(name), nil, &object); err != nil {
		return nil, "", fmt.Errorf("cannot read the Secret %s: %w", name, err)
	}
	return object.Data[secretKey], object.Metadata.ResourceVersion, nil
}

// writeSecret sets the secret if the Secret still has a version.
func (o *Options) writeSecret(ctx context.Context, text []byte, version string) error {
	patch := secretObject{Metadata: objectMeta{ResourceVersion: version}, Data: map[string][]byte{secretKey: text}}
	if err := o.API.Do(ctx, http.MethodPatch, o.secretPath(o.clusterObjectName()), patch, nil); err != nil {
		return fmt.Errorf("cannot write the Secret %s: %w", o.clusterObjectName(), err)
	}
	return nil
}

// fetchSecret writes the cluster secret to its file, after creating it if necessary.
func (o *Options) fetchSecret(ctx context.Context) error {
	text, version, err := o.readSecret(ctx, o.clusterObjectName())
	if err == nil && len(text) == 0 {
		text, err = o.createSecret(ctx, version)
	}
	if discovery.StatusCode(err) == http.StatusConflict { // another pod was first
		return o.fetchSecret(ctx)
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(o.Host, o.ClusterSecretFile(), text, 0o600)
}

// createSecret fills the empty Secret.
func (o *Options) createSecret(ctx context.Context, version string) ([]byte, error) {
	text, err := o.readFormerSecret(ctx)
	if err != nil {
		return nil, err
	}
	if len(text) == 0 {
		text = transport.NewSecret().Format()
	}
	return text, o.writeSecret(ctx, text, version)
}

// runSecretUpkeep keeps the Secret usable for new pods after it was replaced by the empty one, and after a rotation.
func (r *Replica) runSecretUpkeep(ctx context.Context) {
	var lastErr atomic.Pointer[error]
	for tick.Sleep(ctx, secretCheckInterval) {
		err := r.updateSecret(ctx)
		if ctx.Err() == nil && discovery.StatusCode(err) != http.StatusConflict && recordError(&lastErr, err) {
			r.controller.logf(errorlog.Warn, "%v", err)
		}
	}
}

func (r *Replica) updateSecret(ctx context.Context) error {
	text, version, err := r.opts.readSecret(ctx, r.opts.clusterObjectName())
	if err != nil {
		return err
	}
	active := r.cluster.ActiveSecret().Format()
	leader, _ := r.cluster.Raft().Leader()
	wasRotated := len(r.cluster.State().KeyRing(state.ClusterSecretRing)) > 0 && !bytes.Equal(text, active)
	if len(text) == 0 || (wasRotated && leader == r.cluster.SelfID()) {
		return r.opts.writeSecret(ctx, active, version)
	}
	return nil
}
