package ingresscontroller

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/durable"
)

// recordAnnotation holds the clusterRecord in a Lease. That kind of object needs no further permission to create.
const recordAnnotation = "weir/cluster"

// clusterRecord says which volumes belong to the cluster. It is in Kubernetes, because pods that return with old volumes may reach only
// each other, and would then have a quorum of their old log.
type clusterRecord struct {
	Version   int                     `json:"version,omitempty"` // absent in version 1
	ClusterID string                  `json:"cluster_id"`        // empty while Founder bootstraps
	Nodes     map[string]state.NodeID `json:"nodes"`             // by pod name; empty if there is no record
	Founder   state.NodeID            `json:"founder,omitempty"` // the only node that may bootstrap or recover now
}

func (r clusterRecord) equal(other clusterRecord) bool {
	return r.ClusterID == other.ClusterID && r.Founder == other.Founder && maps.Equal(r.Nodes, other.Nodes)
}

// objectMeta is the metadata of an object that the replicas update. A write fails if ResourceVersion is outdated.
type objectMeta struct {
	Name            string            `json:"name,omitempty"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
}

type recordLease struct {
	Metadata objectMeta `json:"metadata"`
}

func (o *Options) isStatefulSet() bool { return o.Cluster.StatefulSet.Name != "" }

// clusterObjectName is the name of the Lease with the record, and of the Secret.
func (o *Options) clusterObjectName() string { return o.Cluster.StatefulSet.Name + "-cluster" }

func (o *Options) recordPath() string {
	return leasesPath(o.Cluster.StatefulSet.Namespace) + "/" + o.clusterObjectName()
}

// readRecord returns the record and its version, which are zero if it does not exist.
func (o *Options) readRecord(ctx context.Context) (r clusterRecord, version string, err error) {
	var object recordLease
	err = o.API.Do(ctx, http.MethodGet, o.recordPath(), nil, &object)
	if text := object.Metadata.Annotations[recordAnnotation]; err == nil && text != "" {
		err = json.Unmarshal([]byte(text), &r)
	}
	if r.Version > 1 {
		err = durable.ErrNewerFormat
	}
	if err != nil && discovery.StatusCode(err) != http.StatusNotFound {
		return r, "", fmt.Errorf("cannot read the Lease %s: %w", o.clusterObjectName(), err)
	}
	return r, object.Metadata.ResourceVersion, nil
}

// writeRecord replaces the record if it still has a version.
func (o *Options) writeRecord(ctx context.Context, r clusterRecord, version string) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	object := recordLease{Metadata: objectMeta{
		Name:            o.clusterObjectName(),
		ResourceVersion: version,
		Annotations:     map[string]string{recordAnnotation: string(text)},
	}}
	if version == "" {
		err = o.API.Do(ctx, http.MethodPost, leasesPath(o.Cluster.StatefulSet.Namespace), object, nil)
	} else {
		err = o.API.Do(ctx, http.MethodPut, o.recordPath(), object, nil)
	}
	if err != nil {
		return fmt.Errorf("cannot write the Lease %s: %w", o.clusterObjectName(), err)
	}
	return nil
}
