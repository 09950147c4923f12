package consensus

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

func (n *testNode) hasNoLeader() bool {
	id, _ := n.up().Leader()
	return id == ""
}

func TestRecoverRefusesWhileOthersHaveQuorum(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		leader, followers := w.leader()
		cutOff := followers[0]
		w.cut(leader, cutOff)
		w.eventually("the node loses its leader", cutOff.hasNoLeader)
		err := cutOff.up().Recover(cutOff.up().State().Cluster().ID)
		if err == nil || !strings.Contains(err.Error(), "the cluster has a quorum") {
			t.Errorf("Recover returned %v", err)
		}
	})
}

func TestRecoverWaitsUntilOthersNoticeTheLoss(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 5, t.TempDir)
		leader, followers := w.leader()
		for _, node := range followers[1:] {
			node.kill()
		}
		w.eventually("the leader steps down", leader.hasNoLeader)
		if err := leader.up().Recover(leader.up().State().Cluster().ID); err != nil {
			t.Error(err)
		}
	})
}

func TestRecoverOnHungDiskHasNoLaterEffect(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		for _, node := range w.all() {
			node.kill()
		}
		left := w.all()[0]
		disk := simhost.Disk{Machine: left.machine, Dir: left.o.Dir}
		left.o.Host = left.machine.NewProcess().Host()
		left.start()
		time.AfterFunc(time.Minute, disk.Hang())
		if err := left.up().Recover(left.up().State().Cluster().ID); !errors.Is(err, durable.ErrTimeout) {
			t.Errorf("Recover returned %v", err)
		}
		<-time.After(2 * time.Minute)
		left.stop()
		left.start()
		if epoch := left.up().latestEpoch().Number; epoch != 0 {
			t.Errorf("the node has entered epoch %d", epoch)
		}
	})
}
