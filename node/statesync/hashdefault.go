package statesync

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// COMPAT(0.3.0): this whole file. In 0.3.0, "hash ... consistent" without by= maps by address, unless the installation's origin is 0.1.0.
// Nodes and the processes of an upgrade tell each other that origin. This node does not serve where its keys would differ. Once it serves
// by the default, it states the origin that gives 0.3.0 the same keys after a downgrade.

// originByName is the origin with which 0.3.0 maps by name.
const originByName = "0.1.0"

// hashOrigin is the state that an upgrade passes on.
type hashOrigin struct {
	Origin      string `json:"origin"`
	Unconfirmed bool   `json:"unconfirmed"` // it precedes a stored origin, until 0.3.0 has asked the other nodes
}

// upstreamWithDefaultHash returns the first upstream whose keys depend on the default mapping, or nil.
func (f *Syncer) upstreamWithDefaultHash() *config.Upstream {
	for _, cfg := range f.Balancer.UpstreamConfigs() {
		if !cfg.Method.Consistent {
			continue
		}
		if u := f.Balancer.Upstream(cfg.Key()); u != nil && u.DependsOnDefaultHashMapping() {
			return cfg
		}
	}
	return nil
}

func (f *Syncer) servesByDefaultHash() bool {
	return f.PortsClosedReason() == "" && f.upstreamWithDefaultHash() != nil
}

// movedKeysReason describes the difference between this node and a node or process of 0.3.0 that maps by address.
func movedKeysReason(u *config.Upstream, other string) string {
	return u.Method.Pos.Errorf(`the keys of upstream %q would move, because %s runs weir 0.3.0 and maps them by address; `+
		`to keep them add "by=address", or to move them once add "by=name", to "hash ... consistent"`, u.Name, other).Error()
}

// handleHashMapping serves cluster.RPCHashMapping. An empty response is no vote.
func (f *Syncer) handleHashMapping(context.Context, transport.RemoteNode, []byte) ([]byte, error) {
	if f.servesByDefaultHash() {
		return []byte(originByName), nil
	}
	return nil, nil
}

// compareHashDefaults returns why this node would send keys to other servers than one of peers does, or "".
func (f *Syncer) compareHashDefaults(peers syncPeers) string {
	u := f.upstreamWithDefaultHash()
	if u == nil {
		return ""
	}
	addrs := peers.addrs(func(p syncPeer) bool { return p.version == "" && !p.isTooOld && !f.cluster.IsWitnessNode(p.id) })
	ask := func(ctx context.Context, addr string) ([]byte, error) {
		return f.cluster.Link().Call(ctx, addr, cluster.RPCHashMapping, nil)
	}
	for i, response := range transport.QueryAllWithin(f.cluster.Context(), 2*transport.RPCTimeout, addrs, ask) {
		if string(response.Value) != originByName {
			return movedKeysReason(u, "the node at "+addrs[i])
		}
	}
	return ""
}

// SaveHashOrigin writes the state for LoadHashOrigin.
func (f *Syncer) SaveHashOrigin(w io.Writer) error {
	if !f.servesByDefaultHash() {
		return nil
	}
	return json.NewEncoder(w).Encode(hashOrigin{Origin: originByName, Unconfirmed: true})
}

// LoadHashOrigin loads the origin of the old process. It must be called before SyncBeforeTakeover.
func (f *Syncer) LoadHashOrigin(text []byte) error {
	var old hashOrigin
	err := json.Unmarshal(text, &old)
	f.oldProcessHashesByAddress = old.Origin != originByName
	if err != nil {
		return fmt.Errorf("cannot read the old process's default mapping of consistent hashes: %w", err)
	}
	return nil
}

// compareHashDefaultOfOldProcess returns why this process would send keys to other servers than the one that it replaces, or "".
func (f *Syncer) compareHashDefaultOfOldProcess() string {
	if f == nil || !f.oldProcessHashesByAddress {
		return ""
	}
	if u := f.upstreamWithDefaultHash(); u != nil {
		return movedKeysReason(u, "the old process")
	}
	return ""
}
