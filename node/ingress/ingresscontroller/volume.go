package ingresscontroller

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

const (
	// prepareTimeout ends the process with the cause before the chart's startup probe kills it.
	prepareTimeout = 100 * time.Second
	// retiredFile, in the data directory, makes the next start give up the identity.
	retiredFile = "retired"
)

// PrepareReplica fetches the cluster secret of a pod of a StatefulSet, and retires a data directory that is no longer a member's. It
// waits for the API server, without which the pod could not route either.
func PrepareReplica(o *Options, log *errorlog.Logger) error {
	if !o.isStatefulSet() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), prepareTimeout)
	defer cancel()
	for logged := ""; ; {
		record, _, err := o.readRecord(ctx)
		if err == nil && o.managesSecret() {
			err = o.fetchSecret(ctx)
		}
		if err == nil {
			return o.prepareDataDir(record, log)
		}
		if err.Error() != logged {
			logged = err.Error()
			log.Logf(errorlog.Warn, 0, "ingress: waiting to start: %v", err)
		}
		if !tick.Sleep(ctx, surveyInterval) {
			return err
		}
	}
}

func markIdentityRetired(h host.Host, dir string) error {
	return durable.WriteFile(h, filepath.Join(dir, retiredFile), nil, 0o600)
}

// prepareDataDir moves the identity and the log to the quarantine unless they are a member's. The last known good state stays, in case
// it is the only copy, unless it is another cluster's.
func (o *Options) prepareDataDir(record clusterRecord, log *errorlog.Logger) error {
	h := o.Host
	dir := o.Cluster.DataDir
	identity, err := transport.ReadIdentity(dir)
	if errors.Is(err, durable.ErrNewerFormat) {
		return err
	}
	hasRecord := len(record.Nodes) > 0
	isListed := err == nil && (!hasRecord || record.Nodes[o.Cluster.Node] == state.NodeID(identity.ID))
	var clusterID string
	if s, _, err := consensus.ReadLastGoodStateOn(h, dir); err == nil {
		clusterID = s.Cluster().ID
	}
	isRecorded := clusterID == record.ClusterID || (record.ClusterID == "" && isListed)
	_, err = h.Lstat(filepath.Join(dir, retiredFile))
	isRetired := err == nil

	target := "retired"
	names := []string{"raft", "recover.json", "membership.json"}
	switch {
	case hasRecord && clusterID != "" && !isRecorded:
		target = "cluster-" + clusterID
		names = append(names, "epoch.json", cluster.RotatedSecretFile, "state")
	case isListed && !isRetired:
		return nil
	case clusterID == "":
		names = append(names, "epoch.json")
	}
	target = filepath.Join(dir, "quarantine", target)
	count, err := moveFiles(h, dir, target, append(names, "node.json", retiredFile)) // in this order, a crash only repeats the step
	if err != nil {
		return fmt.Errorf("cannot retire the data of a former member: %w", err)
	}
	if count > 0 {
		log.Logf(errorlog.Notice, 0, "ingress: the volume is that of a former member; moved its identity and its log to %s", target)
	}
	return nil
}

// moveFiles moves those of some files and directories that exist, and replaces their namesakes.
func moveFiles(h host.Host, from, to string, names []string) (count int, err error) {
	for _, name := range names {
		if _, err := h.Lstat(filepath.Join(from, name)); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		err := errors.Join(h.RemoveAll(filepath.Join(to, name)), durable.MkdirAll(h, to, 0o700))
		if err == nil {
			err = durable.Rename(h, filepath.Join(from, name), filepath.Join(to, name))
		}
		if err != nil {
			return count, err
		}
		count++
	}
	return count, nil
}
