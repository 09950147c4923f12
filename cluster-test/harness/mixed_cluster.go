package harness

import (
	"errors"

	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// MixedCluster is a cluster whose nodes run one of two versions, with the changes made so far.
type MixedCluster struct {
	*Cluster
	OldBinary, NewBinary string
	Want                 []string
}

// NewMixedCluster returns a MixedCluster of the last release and c's binary. It starts no node.
func NewMixedCluster(c *Cluster) *MixedCluster {
	c.T.Helper()
	return &MixedCluster{Cluster: c, OldBinary: testbuild.LastReleaseWeir(c.T), NewBinary: c.Binary}
}

// StartWith starts a node with the given binary.
func (v *MixedCluster) StartWith(n *Node, program string) {
	v.T.Helper()
	v.Binary = program
	n.Start()
	v.Binary = v.NewBinary
}

// MakeLeader transfers leadership to n.
func (v *MixedCluster) MakeLeader(n *Node) {
	v.T.Helper()
	v.Await(n.Name+" to be the leader", func() error {
		leader := v.Leader()
		if leader == n {
			return nil
		}
		_, err := leader.Client().TransferLeadership(v.T.Context())
		return errors.Join(errors.New("another node is the leader"), err)
	})
}

// WithEachBinary calls do twice: with the commands of the last release, and with the current ones.
func (v *MixedCluster) WithEachBinary(do func()) {
	for _, v.Binary = range []string{v.OldBinary, v.NewBinary} {
		do()
	}
}
