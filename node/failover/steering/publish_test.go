package steering

import (
	"bytes"
	"errors"
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/node/failover/netif"
)

// listPair is a publisher with one recipient.
type listPair struct {
	t         *testing.T
	publisher *listPublisher
	recipient *address
	work      client.Work // of all connections
	isQUIC    bool
}

func newListPair(t *testing.T, addr string) *listPair {
	p := &listPair{
		t:         t,
		publisher: &listPublisher{addr: netip.MustParseAddr(addr), connections: map[flowKey]listedConnection{}},
		recipient: &address{lists: map[string]*connectionList{}},
	}
	p.publisher.setRecipients([]string{"successor"})
	return p
}

func (p *listPair) key(i int) flowKey {
	client := p.publisher.addr.AsSlice()
	client[1] = byte(i >> 16)
	addr, _ := netip.AddrFromSlice(client)
	key := keyOf(netif.Flow{Client: netip.AddrPortFrom(addr, uint16(i)), Port: 443})
	key.isQUIC = p.isQUIC
	return key
}

// round publishes the connections from first to end. It returns the size of the message, which is lost if isLost is set.
func (p *listPair) round(first, end int, isLost bool) (size int) {
	p.publisher.round++
	for i := first; i < end; i++ {
		p.publisher.see(p.key(i), p.work)
	}
	m := p.publisher.nextMessage(0, map[string]int{})
	p.publisher.dropEnded()
	if m == nil {
		return 0
	}
	decoded, err := decodeListMessage(m.encode())
	if err != nil {
		p.t.Fatal(err)
	}
	err = errors.New("lost")
	if !isLost {
		err = p.recipient.updateList("owner", &decoded)
	}
	p.publisher.recipients[0].result = make(chan error, 1)
	p.publisher.recipients[0].result <- err
	return len(m.encode())
}

func (p *listPair) checkCopy(first, end int) {
	p.t.Helper()
	var list connectionList
	if found := p.recipient.lists["owner"]; found != nil {
		list = *found
	}
	if len(list.connections) != end-first {
		p.t.Fatalf("the copy has %d connections, want %d", len(list.connections), end-first)
	}
	for i := first; i < end; i++ {
		if _, exists := list.connections[p.key(i)]; !exists {
			p.t.Fatalf("the copy lacks %v", p.key(i).flow())
		}
	}
}

func TestCopyOfListRecoversFromLosses(t *testing.T) {
	t.Parallel()
	p := newListPair(t, "10.0.0.200")
	p.round(0, 10, false)
	p.round(5, 20, false)
	p.checkCopy(5, 20)

	p.round(8, 30, true)
	p.round(8, 30, false)
	p.checkCopy(8, 30)

	clear(p.recipient.lists) // it has restarted
	p.round(8, 30, false)
	p.round(8, 30, false)
	p.checkCopy(8, 30)

	p.round(0, 0, false)
	p.checkCopy(0, 0)
	if size := p.round(0, 0, false); size == 0 || size > 32 || len(p.publisher.connections) != 0 {
		t.Errorf("without connections, the node sends %d bytes and remembers %d", size, len(p.publisher.connections))
	}
	p.round(40, 41, false)
	p.checkCopy(40, 41)
}

// A node refuses all messages while the cluster forms.
func TestOnlyLongListIsRepeatedLate(t *testing.T) {
	t.Parallel()
	for length, want := range map[int]int{0: 1000, 10: 1000, 1000: 0} {
		p := newListPair(t, "10.0.0.200")
		for range 4 {
			p.round(0, length, true)
		}
		p.round(0, 1000, false)
		p.checkCopy(0, want)
	}
}

// The bounds are the bytes per second that a node may send to each recipient of its list.
func TestListTrafficIsBounded(t *testing.T) {
	t.Parallel()
	const connections = 3*maxChangesPerInterval - 1
	for addr, bytesPerSecond := range map[string]int{"10.0.0.200": 74_000, "2001:db8::1": 172_500} {
		p := newListPair(t, addr)
		for range 3 {
			if size := p.round(0, connections, false); 2*size > bytesPerSecond {
				t.Errorf("%s: a message has %d bytes", addr, size)
			}
		}
		p.checkCopy(0, connections)
		if size := p.round(0, connections, false); size == 0 || size > 32 {
			t.Errorf("%s: a message without changes has %d bytes", addr, size)
		}
	}
}

func FuzzListMessage(f *testing.F) {
	for _, addr := range []string{"10.0.0.200", "2001:db8::1"} {
		key := keyOf(netif.Flow{Client: netip.AddrPortFrom(netip.MustParseAddr(addr).Next(), 1000), Port: 80})
		m := listMessage{version: oldListVersion, sequence: 1, addr: netip.MustParseAddr(addr)}
		m.changes = []listChange{{key: key, state: flowLong}, {key: key}}
		f.Add(m.encode())
		m.version = listVersion
		m.changes[0].key.isQUIC = true
		f.Add(m.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, err := decodeListMessage(b); err == nil && !bytes.Equal(m.encode(), b) {
			t.Errorf("%x is encoded again as %x", b, m.encode())
		}
	})
}

// A connection that is busy whenever the publisher looks may still serve only short requests.
func TestOnlyLastingWorkIsLong(t *testing.T) {
	t.Parallel()
	p := newListPair(t, "10.0.0.200")
	for round, step := range []struct {
		work client.Work
		want flowState
	}{
		{work: client.FirstWork, want: flowLong},
		{work: client.NoWork, want: flowShort},
		{work: client.NoWork, want: flowShort},
		{work: 7, want: flowShort},
		{work: 11, want: flowShort},
		{work: 11, want: flowLong},
	} {
		p.work = step.work
		p.round(0, 1, false)
		if got := p.recipient.lists["owner"].connections[p.key(0)]; got != step.want {
			t.Errorf("round %d: the state is %d, want %d", round, got, step.want)
		}
	}
}

func TestListHasOnlyLongQUICConnections(t *testing.T) {
	t.Parallel()
	p := newListPair(t, "10.0.0.200")
	p.isQUIC = true
	p.work = 5
	p.round(0, 3, false)
	p.checkCopy(0, 0)
	p.round(0, 3, false)
	p.checkCopy(0, 3)
	if flows := p.recipient.lists["owner"].flows(netif.TCP, flowLong); len(flows) > 0 {
		t.Errorf("%v count as TCP", flows)
	}
	p.work = 6
	p.round(0, 3, false)
	p.checkCopy(0, 0)

	p.publisher.recipients[0] = recipient{id: "successor", isOld: true}
	if size := p.round(0, 3, false); size != 0 {
		t.Errorf("a node of 0.3.0 gets %d bytes", size)
	}
}
