package node

import (
	"bytes"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/link"
)

// validSecrets returns the valid cluster secrets, the signing one first. These are the committed secrets, plus the
// configured one until every node can have received its replacement.
func validSecrets(s *consensus.State, configured *link.Secret, now time.Time) []*link.Secret {
	var list []*link.Secret
	used, active := 0, -1 // keys that are or were active
	ring := s.Ring(consensus.SecretRing)
	for i, k := range ring {
		secret, err := link.SecretOf(k.Secret)
		if err != nil { // the ring only accepts keys of the right size
			continue
		}
		if k.State == consensus.KeyRetiring && !inGracePeriod(k, now) {
			continue // expired, but not removed yet
		}
		if k.State != consensus.KeyNext {
			used++
		}
		if k.State == consensus.KeyActive {
			active, list = i, append([]*link.Secret{secret}, list...)
		} else {
			list = append(list, secret)
		}
	}
	switch {
	case active < 0:
		return append([]*link.Secret{configured}, list...)
	case used == 1 && inGracePeriod(ring[active], now):
		return append(list, configured)
	}
	return list
}

// inGracePeriod reports whether k changed state so recently that the previous key is still accepted. A time far in the
// future comes from a wrong clock.
func inGracePeriod(k consensus.Key, now time.Time) bool {
	return now.Sub(time.UnixMilli(k.Since)).Abs() < consensus.SecretGrace
}

func isActive(k consensus.Key) bool { return k.State == consensus.KeyActive }

// gossipKeys returns the gossip keys, the encrypting one first. Until keys are committed it uses one derived from the
// secret. That key keeps decrypting for a grace period, for nodes that have not caught up.
func gossipKeys(s *consensus.State, secret *link.Secret, now time.Time) [][]byte {
	var list [][]byte
	ring := s.Ring(consensus.GossipRing)
	active := slices.IndexFunc(ring, isActive)
	if active >= 0 {
		list = append(list, ring[active].Secret)
	}
	for i := range ring {
		if i != active {
			list = append(list, ring[i].Secret)
		}
	}
	if active < 0 || len(ring) == 1 && inGracePeriod(ring[0], now) {
		list = append(list, secret.GossipKey())
	}
	return list
}

// bootstrapStickyKey returns the sticky key derived from the active cluster secret.
func (c *cluster) bootstrapStickyKey(s *consensus.State) []byte {
	return validSecrets(s, c.resources.secret, time.Now())[0].StickyKey()
}

// applySecrets passes the secrets and keys in s to the link and to gossip.
func (c *cluster) applySecrets(s *consensus.State) {
	c.keysMu.Lock()
	defer c.keysMu.Unlock()
	now := time.Now()
	secrets := validSecrets(s, c.resources.secret, now)
	if !slices.EqualFunc(secrets, c.secrets, (*link.Secret).Equal) {
		if err := c.link.Load().SetSecrets(secrets); err != nil {
			c.log.Logf(errorlog.Alert, 0, "cluster: the new secret cannot be used: %v", err)
			return
		}
		if len(c.secrets) > 0 && !secrets[0].Equal(c.secrets[0]) {
			c.saveSecret(secrets[0])
		}
		c.secrets = secrets
	}
	g, keys := c.gossip.Load(), gossipKeys(s, secrets[0], now)
	if g == nil || slices.EqualFunc(keys, c.gossipKeyring, bytes.Equal) {
		return
	}
	if err := changeGossipKeys(g, c.gossipKeyring, keys); err != nil {
		c.log.Logf(errorlog.Alert, 0, "cluster: the new keys of gossip cannot be used: %v", err)
		return
	}
	c.gossipKeyring = keys
}

// saveSecret writes a committed secret to the data directory, where an operator can copy it to new nodes.
func (c *cluster) saveSecret(s *link.Secret) {
	file := filepath.Join(c.resources.dir, "cluster.secret")
	if err := durable.WriteFile(file, s.Format(), 0o600); err != nil {
		c.log.Logf(errorlog.Alert, 0, "cluster: the new secret cannot be saved: open() %q failed (%s)", file, errno.Text(err))
		return
	}
	c.log.Logf(errorlog.Notice, 0, "cluster: another secret is in use, it is in %q; new nodes, and those that were away, need it", file)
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
