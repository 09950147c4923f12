package node

import "github.com/weir-lb/weir/api"

var _ api.SyncReporter = (*adminService)(nil)

// SyncStatus implements api.SyncReporter.
func (o *adminService) SyncStatus() api.SyncStatus {
	l := o.cluster.link.Load()
	if l == nil {
		return api.SyncStatus{}
	}
	t := l.Traffic()
	return api.SyncStatus{
		BytesIn: t.BytesIn, BytesOut: t.BytesOut, MessagesIn: t.MessagesIn, MessagesOut: t.MessagesOut,
		NodesOnline: len(o.cluster.aliveNodes()) - 1,
	}
}
