package consensus

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// On shutdown, writes that are committed but not yet applied return instead of blocking forever.
func TestPendingWritesReturnOnShutdown(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for range 10 { // hashicorp/raft would lose about half of them
			applying := make(chan struct{}, 1)
			goOn := make(chan struct{})
			o := Options{Dir: t.TempDir(), ID: "00000000000000000000000000000001"}
			o.decodeCommand = func(b []byte) (state.Command, error) {
				c, err := state.Decode(b)
				if _, ok := c.Change.(*state.AddServer); ok {
					select {
					case applying <- struct{}{}:
					default:
					}
					<-goOn
				}
				return c, err
			}
			c, err := Open(o)
			if err != nil {
				t.Fatal(err)
			}
			var writers sync.WaitGroup
			// May fail: the node is closed concurrently.
			write := func(id state.ServerID) { writers.Go(func() { _, _ = c.Propose(t.Context(), addServer(id)) }) }
			write(1)
			<-applying
			write(2)
			write(3)
			synctest.Wait()
			time.AfterFunc(10*time.Millisecond, func() { close(goOn) })
			if err := c.Close(); err != nil {
				t.Error(err)
			}
			writers.Wait()
		}
	})
}
