package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

// checkRejected checks that a rejection was counted and logged exactly once, and that the node's view is unchanged.
func checkRejected(t *testing.T, n *testNode, counter func(Stats) uint64, times uint64, words string) {
	t.Helper()
	eventually(t, "the rejection is counted and logged", func() bool { return counter(n.Stats()) >= times && len(n.linesWith(words)) > 0 })
	if lines := n.linesWith(words); len(lines) != 1 {
		t.Errorf("%d lines of the log have %q:\n%s", len(lines), words, strings.Join(n.linesWith(""), "\n"))
	}
}

func unauthenticatedCount(s Stats) uint64 { return s.Unauthenticated }

// A node with another key or of another cluster is rejected on both ports, with at most one log line. An unknown key is
// not logged at first; see TestUnknownKeyGracePeriod.
func TestUnauthenticatedNodesAreRejected(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		change func(*Options)
		words  string
	}{
		{"another key", func(o *Options) { o.EncryptionKeys = [][]byte{keyOf(9)} }, ""},
		{"another cluster", func(o *Options) { o.Cluster = "other" }, "wrong or missing cluster name"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := startNode(t, 0, nil)
			outsider := startNode(t, 1, c.change)
			for range 3 {
				if _, err := outsider.Join(t.Context(), []string{n.Addr()}); err == nil {
					t.Error("Join succeeded, want an error")
				}
				// The same over UDP.
				err := outsider.memberlist().SendToAddress(memberlist.Address{Addr: n.Addr()},
					recordBatch{nodeID{15: 2}, 1, []recordEntry{{recordKindAndKey{MinCustomRecordKind, 1}, 1, nil}}}.encode())
				if err != nil {
					t.Error(err)
				}
			}
			if c.words != "" {
				checkRejected(t, n, unauthenticatedCount, 6, c.words)
			}
			eventually(t, "it is counted", func() bool { return n.Stats().Unauthenticated+n.Stats().UnknownKeyInGrace >= 6 })
			if c.words == "" && len(n.linesWith("this cluster's key")) > 0 {
				t.Errorf("unexpected log lines: %q", n.linesWith(""))
			}
			if len(n.Members()) != 1 {
				t.Errorf("members: %v", n.Members())
			}
		})
	}
}

// Traffic from disallowed addresses is dropped unread, counted, and logged once per address, even with a valid key.
// Such a node does not become a member through another node's gossip either.
func TestDisallowedAddresses(t *testing.T) {
	t.Parallel()
	outside := func(s Stats) uint64 { return s.DisallowedAddr }
	inside := func(from netip.Addr) bool { return from == netip.MustParseAddr("127.0.0.1") }
	elsewhere := netip.MustParseAddr(loopback.ReserveSubnet(t) + "1")
	n := startNode(t, 0, func(o *Options) { o.AllowAddr = inside })
	other := startNode(t, 1, nil)
	outsider := startNode(t, 2, func(o *Options) { o.Listen = netip.AddrPortFrom(elsewhere, o.Listen.Port()) })
	for range 3 {
		if _, err := outsider.Join(t.Context(), []string{n.Addr()}); err == nil {
			t.Error("Join succeeded, want an error")
		}
		packet := recordBatch{nodeID{15: 2}, 1, []recordEntry{{recordKindAndKey{MinCustomRecordKind, 1}, 1, nil}}}.encode()
		if err := outsider.memberlist().SendToAddress(memberlist.Address{Addr: n.Addr()}, packet); err != nil {
			t.Error(err)
		}
	}
	checkRejected(t, n, outside, 6, fmt.Sprintf("rejected traffic from %s:", elsewhere))
	if s := n.Stats(); s.Unauthenticated+s.MalformedMessages+s.UnknownSender > 0 {
		t.Errorf("the packet was processed: %+v", s)
	}

	for _, to := range []*testNode{n, outsider} {
		if _, err := other.Join(t.Context(), []string{to.Addr()}); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the other one knows both", func() bool { return len(other.Members()) == 3 })
	eventually(t, "the disallowed node is logged", func() bool {
		return len(n.linesWith("node "+idOf(2)+" was denied membership: address is not in the cluster's allow list")) > 0
	})
	if list := n.Members(); len(list) != 2 {
		t.Errorf("members: %v", list)
	}
}

// TestGarbage sends invalid data to both ports.
func TestGarbage(t *testing.T) {
	t.Parallel()
	n := startNode(t, 0, nil)
	for _, junk := range [][]byte{[]byte("GET / HTTP/1.1\r\n\r\n"), bytes.Repeat([]byte{0}, 1400), bytes.Repeat([]byte{0xf4}, 300), {1}} {
		for _, network := range []string{"udp", "tcp"} {
			conn, err := net.Dial(network, n.Addr())
			if err != nil {
				t.Fatal(err)
			}
			if _, err := conn.Write(junk); err != nil {
				t.Error(err)
			}
			if tcp, ok := conn.(*net.TCPConn); ok {
				tcp.CloseWrite()
				conn.SetReadDeadline(time.Now().Add(time.Minute))
				for b := make([]byte, 512); err == nil; {
					_, err = conn.Read(b)
				}
			}
			conn.Close()
		}
	}
	eventually(t, "all is counted", func() bool { return n.Stats().Unauthenticated >= 8 })
	if lines := len(n.linesWith("")); lines == 0 || lines > 6 {
		t.Errorf("%d lines:\n%s", lines, strings.Join(n.linesWith(""), "\n"))
	}
	other := startNode(t, 1, nil)
	if _, err := other.Join(t.Context(), []string{n.Addr()}); err != nil {
		t.Errorf("Join failed afterwards: %v", err)
	}
}

// An oversized stream is closed, and the number of concurrent streams is limited.
func TestEndlessStream(t *testing.T) {
	t.Parallel()
	n := startNode(t, 0, nil)
	conn, err := net.Dial("tcp", n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	label := "weir/shop"
	head := append([]byte{244, byte(len(label))}, label...)
	head = append(head, 10, 1, 0, 0, 0) // encrypted, 16 MiB
	_, err = conn.Write(head)
	chunk := make([]byte, 64<<10)
	sent := 0
	for err == nil && sent < 256<<20 { // far more than the socket buffers hold
		var more int
		more, err = conn.Write(chunk)
		sent += more
	}
	if err == nil {
		t.Error("256 MiB were taken")
	}
	checkRejected(t, n, func(s Stats) uint64 { return s.OversizedStreams }, 1, "too large")
}

// dialStream connects to a node's stream port, as another member would.
func dialStream(t *testing.T, n *testNode) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", n.localMeta.Load().Link)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// The stream layer also rejects invalid data and false identities.
func TestBadStreams(t *testing.T) {
	t.Parallel()
	n := startNode(t, 0, func(o *Options) { o.RemoteNodeID = func(net.Conn) string { return idOf(1) } })
	good := streamHello{nodeID{15: 2}, 1, 0}.encode(frameHello)
	for _, c := range []struct {
		name, words string
		bytes       []byte
	}{
		{"garbage", "1195725856-byte frame", []byte("GET / HTTP/1.1\r\n\r\n")},
		{"no hello", ": decode hello frame: malformed", finishFrame(newFrame(frameAck))},
		{"wrong ID", "node ID mismatch", streamHello{nodeID{15: 9}, 1, 0}.encode(frameHello)},
		{"malformed frame", "node " + idOf(1) + ": malformed", append(bytes.Clone(good), finishFrame(append(newFrame(frameVersionVector), 1, 2, 3))...)},
		{"endless frame", "4294967295-byte frame", append(bytes.Clone(good), 255, 255, 255, 255, 3)},
	} {
		before := n.Stats().MalformedMessages
		conn := dialStream(t, n)
		if _, err := conn.Write(c.bytes); err != nil {
			t.Fatal(err)
		}
		conn.SetReadDeadline(time.Now().Add(time.Minute))
		var err error
		for b := make([]byte, 512); err == nil; {
			_, err = conn.Read(b)
		}
		var timeout net.Error
		if errors.As(err, &timeout) && timeout.Timeout() {
			t.Errorf("%s: the connection was not closed", c.name)
		}
		eventually(t, c.name, func() bool { return n.Stats().MalformedMessages > before })
		eventually(t, c.name+" is logged", func() bool { return len(n.linesWith(c.words)) == 1 })
	}
}

// A node that claims a live member's ID, or is not admitted, is rejected. Records forged for other nodes are ignored.
func TestImpostors(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 3, func(s *simulation) {
			target := s.nodes[0]
			duplicate := s.startNodeAt(1, s.network.AddMachine(), 1) // node 1's ID at another address
			defer duplicate.Close()
			_, _ = duplicate.Join(t.Context(), []string{target.addr})
			s.sleep(time.Second)
			if n := len(target.linesWith("duplicate node ID: node " + idOf(1))); n != 1 || target.Stats().UnknownSender == 0 {
				t.Errorf("%d lines:\n%s", n, strings.Join(target.linesWith(""), "\n"))
			}
			if m := target.Members()[1]; m.Addr != s.nodes[1].addr || !m.Alive {
				t.Errorf("node 1 is now %+v", m)
			}
			before := target.Stats().UnknownSender
			target.handlePacket(recordBatch{
				nodeID{15: 99},
				1,
				[]recordEntry{{recordKindAndKey{kindHealthReport, 1}, 1, HealthReport{Status: 3}.toEntry().value}},
			}.encode())
			target.handlePacket(recordBatch{
				target.selfID,
				5,
				[]recordEntry{{recordKindAndKey{kindHealthReport, 1}, 1, HealthReport{Status: 3}.toEntry().value}},
			}.encode())
			// The target has published nothing yet.
			target.handlePacket(recordBatch{target.selfID, 1, []recordEntry{{recordKindAndKey{kindHealthReport, 1}, 1, nil}}}.encode())
			target.handlePacket([]byte("nonsense"))
			s.sleep(time.Second)
			if got := target.Stats(); got.UnknownSender != before+3 || got.MalformedMessages != 1 || target.reportCount() != 0 {
				t.Errorf("%+v, %d reports", got, target.reportCount())
			}
			if len(target.linesWith("data directory was copied")) != 1 || len(target.linesWith("malformed packet")) != 1 {
				t.Errorf("%s", strings.Join(target.linesWith(""), "\n"))
			}
		})
	})
}

// Options.AdmitMember decides who is a member.
func TestAdmit(t *testing.T) {
	t.Parallel()
	n := startNode(t, 0, func(o *Options) {
		o.AdmitMember = func(m Member) error {
			if m.Name == "node2" {
				return fmt.Errorf("it was removed")
			}
			return nil
		}
	})
	good := startNode(t, 1, nil)
	bad := startNode(t, 2, nil)
	for _, other := range []*testNode{good, bad} {
		_, _ = other.Join(t.Context(), []string{n.Addr()})
	}
	eventually(t, "one has joined", func() bool { return len(n.Members()) == 2 })
	checkRejected(t, n, func(s Stats) uint64 { return s.UnknownSender }, 1, "was denied membership: it was removed")
}

// Replaying recorded packets has no effect.
func TestReplay(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 2, func(s *simulation) {
			a, b := s.nodes[0], s.nodes[1]
			const replayDelay = time.Second + 2*maxRetransmitAge
			stopRecording := s.machines[1].Inject(simhost.Fault{Calls: simhost.Receive, DuplicateAfter: replayDelay})
			a.PublishReport(HealthReport{PeerKey: 1, Status: 3})
			s.sleep(time.Second)
			stopRecording()
			a.PublishReport(HealthReport{PeerKey: 1, Status: 1})
			s.sleep(replayDelay + time.Second)
			if !b.hasReport(idOf(0), 1, 1) || b.Stats().ReplayedRecords == 0 || len(b.linesWith("replayed packets")) != 1 {
				t.Errorf("%+v %+v\n%s", b.reports, b.Stats(), strings.Join(b.linesWith(""), "\n"))
			}
		})
	})
}

// A joining node that learns the keys shortly is neither logged nor counted as unauthenticated. One that keeps using an
// unknown key is.
func TestUnknownKeyGracePeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lines := 0
		counts := &counters{}
		j := newLogger(func(string, string) { lines++ }, counts)
		for _, tt := range []struct {
			after                  time.Duration
			lines                  int
			early, unauthenticated uint64
		}{
			{0, 0, 1, 0},
			{time.Second, 0, 2, 0},
			{keyMismatchResetAfter, 0, 3, 0},
			{keyMismatchLogDelay / 2, 0, 4, 0},
			{keyMismatchLogDelay / 2, 1, 2, 3},
			{time.Second, 1, 2, 4},
		} {
			time.Sleep(tt.after)
			fmt.Fprintln(j, "[ERR] memberlist: Decrypt packet failed: no key from=10.0.0.1:7946")
			if lines != tt.lines {
				t.Errorf("%v later: %d lines, want %d", tt.after, lines, tt.lines)
			}
			if s := counts.stats(); s.UnknownKeyInGrace != tt.early || s.Unauthenticated != tt.unauthenticated {
				t.Errorf("%v later: UnknownKeyInGrace = %d, Unauthenticated = %d; want %d and %d",
					tt.after, s.UnknownKeyInGrace, s.Unauthenticated, tt.early, tt.unauthenticated)
			}
		}
	})
}

// Relevant memberlist log lines are translated, and the others are dropped.
func TestMemberlistLog(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"[DEBUG] memberlist: Stream connection from=1.2.3.4:5":                                "",
		"[INFO] memberlist: Marking x as failed":                                              "",
		"[ERR] memberlist: Push/Pull with x failed: dial":                                     "info gossip: Push/Pull with x failed: dial",
		"[WARN] memberlist: Was able to connect to x over TCP but UDP probes failed, network": "warn gossip: UDP probes fail",
		"[ERR] memberlist: discarding packet with unacceptable label \"x\": from=1.2.3.4:5": "warn gossip: rejected " +
			"traffic from 1.2.3.4:5: wrong or missing cluster name",
		"[ERR] memberlist: discarding stream with unacceptable label \"\": from=1.2.3.4:5": "warn gossip: rejected " +
			"traffic from 1.2.3.4:5: the connection was closed unused",
		"[ERR] memberlist: failed to receive: no installed keys could decrypt the message from=1.2.3.4:5": "", // within the grace period
		"[ERR] memberlist: failed to receive: EOF from=1.2.3.4:5": "warn gossip: rejected " +
			"traffic from 1.2.3.4:5: not a gossip connection",
		"[WARN] memberlist: handler queue full, dropping message (8) from=1.2.3.4:5": "warn gossip: handler queue full",
		"no mark at all": "info gossip: no mark at all",
	} {
		got := ""
		j := newLogger(func(level, text string) { got += level + " " + text }, &counters{})
		fmt.Fprintln(j, line)
		if !strings.HasPrefix(got, want) || (want == "" && got != "") {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
}
