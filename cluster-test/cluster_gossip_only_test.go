package clustertest

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/node/transport"
)

// joinGossipOnly announces a node that has the initial gossip key but no cluster port, so it never joins Raft.
func (c *cluster) joinGossipOnly(name string) (stop func()) {
	c.t.Helper()
	secret, err := transport.ReadSecret(c.secret)
	if err != nil {
		c.t.Fatal(err)
	}
	node, err := gossip.Open(gossip.Options{
		ID: transport.NewIdentity().ID, Cluster: "shop", Listen: netip.MustParseAddrPort(freeAddress(c.t)), EncryptionKeys: [][]byte{secret.GossipKey()},
		Meta: gossip.NodeMeta{Name: name, Boot: 1, Link: freeAddress(c.t)}, Log: func(_, _ string) {},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { node.Close() })
	c.await(name+" to be seen", func() error {
		_, err := node.Join(c.t.Context(), []string{c.nodes[0].listen}) // may fail to decrypt the response
		if notSeen := checkLogged(fmt.Sprintf("node %q", name), c.nodes[0]); notSeen != nil {
			return errors.Join(notSeen, err)
		}
		return nil
	})
	return func() { node.Close() }
}

// A node that stops before it has joined cannot be removed, so it must not remain a problem.
func TestNodeThatNeverJoinedIsForgotten(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newCluster(t, 1)
	c.configure("server { listen LISTEN; return 200; }")
	c.start()
	c.joinGossipOnly("visitor")()
	c.await("a healthy summary", func() error {
		h, err := c.nodes[0].client().Health(t.Context())
		if err == nil && !h.Healthy {
			err = fmt.Errorf("%+v", h.Problems)
		}
		return errors.Join(checkLogged(`node "visitor" is unreachable`, c.nodes[0]), err)
	})
}
