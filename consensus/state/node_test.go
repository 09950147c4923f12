package state

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"testing"
	"time"
)

func TestOnlyLatestRemovedNodesAreKept(t *testing.T) {
	s := &State{}
	apply := func(c Change) ResultCode {
		var r Result
		s, r = s.Apply(Command{Change: c}, s.Index()+1, time.Now())
		return r.Code
	}
	join := func(i int) *JoinNode {
		key := binary.BigEndian.AppendUint64(make([]byte, ed25519.PublicKeySize-8), uint64(i))
		return &JoinNode{ID: NodeID(fmt.Sprintf("%032x", 1<<20-i)), Name: fmt.Sprint("n", i), PublicKey: key, Addr: "192.0.2.1:7947", Boot: 1}
	}
	apply(join(0))
	for i := 1; i <= maxRemovedNodes+2; i++ {
		apply(join(i))
		apply(&RemoveNode{ID: join(i).ID})
	}
	for i, want := range []bool{true, false, false, true} {
		if _, known := s.Node(join(i).ID); known != want {
			t.Errorf("node %d is known: %t", i, known)
		}
	}
	if code := apply(join(3)); code != Forbidden {
		t.Errorf("a removed node joins with the result %v", code)
	}
}
