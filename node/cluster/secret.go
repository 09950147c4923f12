package cluster

import (
	"bytes"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/transport"
)

// validSecrets returns the cluster secrets that this node accepts, starting with the one that signs node certificates.
// These are the secrets committed through Raft, plus the configured one for a grace period after its first rotation.
func validSecrets(s *state.State, configured *transport.Secret, now time.Time) []*transport.Secret {
	var list []*transport.Secret
	// used counts the cluster secrets that are or were active; active is the active one's index in the key ring, or -1.
	used := 0
	active := -1
	ring := s.KeyRing(state.ClusterSecretRing)
	for i, k := range ring {
		secret, err := transport.SecretFromBytes(k.Secret)
		if err != nil { // cannot happen: the ring only accepts keys of the right size
			continue
		}
		if k.State == state.KeyRetiring && !inKeyRotationGracePeriod(k, now) {
			continue // the key has expired, but the leader has not dropped it yet
		}
		if k.State != state.KeyNext {
			used++
		}
		if k.State == state.KeyActive {
			active = i
			list = append([]*transport.Secret{secret}, list...)
		} else {
			list = append(list, secret)
		}
	}
	switch {
	case active < 0:
		return append([]*transport.Secret{configured}, list...)
	case used == 1 && inKeyRotationGracePeriod(ring[active], now):
		return append(list, configured)
	}
	return list
}

// inKeyRotationGracePeriod reports whether key k was rotated in or out so recently that the old key is still accepted. A rotation
// time far in the future comes from a wrong clock and does not count as recent.
func inKeyRotationGracePeriod(k state.Key, now time.Time) bool {
	return now.Sub(time.UnixMilli(k.Since)).Abs() < state.OldSecretGracePeriod
}

func isActiveKey(k state.Key) bool { return k.State == state.KeyActive }

// gossipKeys returns the gossip encryption keys; the first encrypts and all decrypt. Until the cluster commits gossip
// keys, it returns one derived from the cluster secret. That key still decrypts for a grace period afterward, for nodes
// that have not caught up.
func gossipKeys(s *state.State, secret *transport.Secret, now time.Time) [][]byte {
	var list [][]byte
	ring := s.KeyRing(state.GossipKeyRing)
	active := slices.IndexFunc(ring, isActiveKey)
	if active >= 0 {
		list = append(list, ring[active].Secret)
	}
	for i := range ring {
		if i != active {
			list = append(list, ring[i].Secret)
		}
	}
	if active < 0 || (len(ring) == 1 && inKeyRotationGracePeriod(ring[0], now)) {
		list = append(list, secret.GossipKey())
	}
	return list
}

// ActiveSecret returns the cluster secret that signs node certificates. The node must have a cluster block.
func (c *Cluster) ActiveSecret() *transport.Secret {
	return validSecrets(c.State(), c.startupResources.configuredSecret, time.Now())[0]
}

// DeriveBootstrapStickyKey returns the key for sticky cookies that is derived from the active cluster secret.
func (c *Cluster) DeriveBootstrapStickyKey(s *state.State) []byte {
	return validSecrets(s, c.startupResources.configuredSecret, time.Now())[0].StickyKey()
}

// applySecrets passes the secrets and keys in s to the link and to gossip.
func (c *Cluster) applySecrets(s *state.State) {
	c.keysMu.Lock()
	defer c.keysMu.Unlock()
	now := time.Now()
	secrets := validSecrets(s, c.startupResources.configuredSecret, now)
	if !slices.EqualFunc(secrets, c.clusterSecrets, (*transport.Secret).Equal) {
		if err := c.Link().SetSecrets(secrets); err != nil {
			c.log.Logf(errorlog.Alert, 0, "cluster: cannot apply the rotated cluster secret: %v", err)
			return
		}
		if len(c.clusterSecrets) > 0 && !secrets[0].Equal(c.clusterSecrets[0]) {
			c.saveSecret(secrets[0])
		}
		c.clusterSecrets = secrets
	}
	g := c.Gossip()
	keys := gossipKeys(s, secrets[0], now)
	if g == nil || slices.EqualFunc(keys, c.gossipKeyring, bytes.Equal) {
		return
	}
	if err := changeGossipKeys(g, c.gossipKeyring, keys); err != nil {
		c.log.Logf(errorlog.Alert, 0, "cluster: cannot apply the rotated gossip encryption keys: %v", err)
		return
	}
	c.gossipKeyring = keys
}

// followSecrets lets the old process of an upgrade connect to other nodes after a rotation; see transport.Link.LoadLayer.
func (c *Cluster) followSecrets(s *state.State) {
	if c.sharesLoadSince.Load() == 0 {
		return
	}
	if err := c.Link().SetSecrets(validSecrets(s, c.startupResources.configuredSecret, time.Now())); err != nil {
		c.log.Logf(errorlog.Alert, 0, "cluster: cannot apply the rotated cluster secret: %v", err)
	}
}

// RotatedSecretFile, in the data directory, holds the cluster secret once it has been rotated.
const RotatedSecretFile = "cluster.secret"

// saveSecret writes a committed secret to the data directory, where an operator can copy it to new nodes.
func (c *Cluster) saveSecret(s *transport.Secret) {
	file := filepath.Join(c.startupResources.DataDir, RotatedSecretFile)
	if err := durable.WriteFile(c.startupResources.host, file, s.Format(), 0o600); err != nil {
		c.log.Logf(errorlog.Alert, 0, "cluster: cannot save the rotated cluster secret: open() %q failed (%s)", file, errno.Text(err))
		return
	}
	c.log.Logf(errorlog.Notice, 0, "cluster: the cluster secret was rotated and saved to %q; copy it to new nodes and to nodes that were offline", file)
}

// changeGossipKeys changes the gossip key ring from prev to next.
func changeGossipKeys(g *gossip.Gossip, prev, next [][]byte) error {
	for _, key := range next {
		if err := g.InstallKey(key); err != nil {
			return err
		}
	}
	if err := g.UseKey(next[0]); err != nil {
		return err
	}
	for _, key := range prev {
		if !slices.ContainsFunc(next, func(k []byte) bool { return bytes.Equal(k, key) }) {
			if err := g.RemoveKey(key); err != nil {
				return err
			}
		}
	}
	return nil
}
