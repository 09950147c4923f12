package gossip

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// seedMessages returns one message of each kind, as the fuzzing corpus.
func seedMessages() map[byte][]byte {
	marks := map[nodeID]recordVersion{writerID(3): {2, 300}}
	d := recordDelta{
		recordBatch: recordBatch{
			writerID(3),
			2,
			[]recordEntry{{recordKindAndKey{kindHealthReport, 7}, 300, HealthReport{Status: 3, Reason: 1}.toEntry().value}},
		},
		afterSeq:    200,
		throughSeq:  301,
		isFullState: true,
	}
	return map[byte][]byte{
		0:                  d.recordBatch.encode(),
		frameHello:         streamHello{writerID(3), 2, 9}.encode(frameHello)[frameHeaderSize:],
		frameVersionVector: encodeVersionVectorFrame(frameVersionVector, true, marks)[frameHeaderSize:],
		framePullRequest:   encodeVersionVectorFrame(framePullRequest, false, marks)[frameHeaderSize:],
		frameDelta:         d.encode()[frameHeaderSize:],
		frameMessage:       append([]byte{1, messageKindSessions}, EncodeSessions("cart", []StickySession{{Key: [16]byte{1}, Server: 2, Seen: 3}})...),
		frameAck:           {200, 1},
		frameAck + 1:       pingAckPayload{2, 1 << 60, 300, 7, 1 << 50}.encode(),
		frameAck + 2:       NodeMeta{Name: "lb1", Link: "10.0.0.1:7947", Boot: 2, Level: 1, Ready: true, Impairments: 6, Addresses: "held"}.encode(),
	}
}

// FuzzDecoders checks that the decoders are safe on any input, and that accepted input round-trips.
func FuzzDecoders(f *testing.F) {
	for what, body := range seedMessages() {
		f.Add(what, body)
	}
	f.Fuzz(func(t *testing.T, what byte, body []byte) {
		var first, second any
		var err, again error
		switch what {
		case 0:
			var b, c recordBatch
			b, err = decodeBatch(body)
			if err == nil {
				c, again = decodeBatch(b.encode())
			}
			first = b
			second = c
		case frameHello:
			var a, b streamHello
			a, err = decodeHello(body)
			if err == nil {
				b, again = decodeHello(a.encode(frameHello)[frameHeaderSize:])
			}
			first = a
			second = b
		case frameVersionVector:
			var a, b map[nodeID]recordVersion
			var complete bool
			complete, a, err = decodeVersionVector(body)
			if err == nil {
				_, b, again = decodeVersionVector(encodeVersionVectorFrame(frameVersionVector, complete, a)[frameHeaderSize:])
			}
			first = a
			second = b
		case frameDelta:
			var a, b recordDelta
			a, err = decodeDelta(body)
			if err == nil {
				b, again = decodeDelta(a.encode()[frameHeaderSize:])
			}
			first = a
			second = b
		case frameMessage:
			var a, b []StickySession
			var zone string
			zone, a, err = DecodeSessions(body, time.Unix(0, 0))
			if err == nil {
				_, b, again = DecodeSessions(EncodeSessions(zone, a), time.Unix(0, 0))
			}
			first = a
			second = b
		case frameAck + 1:
			var a, b pingAckPayload
			a, err = decodeAck(body)
			if err == nil {
				b, again = decodeAck(a.encode())
			}
			first = a
			second = b
		case frameAck + 2:
			var a, b NodeMeta
			a, err = decodeMeta(body)
			if err == nil {
				b, again = decodeMeta(a.encode())
			}
			first = a
			second = b
		default:
			if _, got, err := readFrame(bytes.NewReader(body)); err == nil && len(got) > len(body) {
				t.Error("the frame is longer than the input")
			}
			return
		}
		if err == nil && (again != nil || !reflect.DeepEqual(first, second)) {
			t.Errorf("%v: %+v became %+v", again, first, second)
		}
		if err != nil && !errors.Is(err, errMalformed) {
			t.Errorf("got %v, want errMalformed", err)
		}
	})
}

// FuzzFrames checks that arbitrary frames from a member can affect only that member's state.
func FuzzFrames(f *testing.F) {
	for what, body := range seedMessages() {
		f.Add(what, body)
	}
	g, err := Open(Options{
		ID:             idOf(0),
		Cluster:        "shop",
		EncryptionKeys: [][]byte{keyOf(1)},
		Meta:           NodeMeta{Boot: 1},
		Transport:      new(memberlist.MockNetwork).NewTransport("node0"),
		Log:            func(string, string) {},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { g.Close() })
	g.members.markAlive(writerID(3), "10.0.0.3:7946", NodeMeta{Boot: 1})
	f.Fuzz(func(t *testing.T, what byte, body []byte) {
		stream := &memberStream{g: g, wakeWriter: make(chan struct{}, 1), remoteHello: streamHello{id: writerID(3), bootCount: 1}}
		if what == 0 {
			g.handlePacket(body)
		}
		_ = stream.handleFrame(what, body)
		stream.pendingFrames()
		if got := dumpWriter(g.table, g.selfID); got != "run 1 up to 0:" {
			t.Errorf("the local node's state was modified: %s", got)
		}
	})
}

// The decoders accept the encoders' output, and reject truncated input and, where it matters, trailing bytes.
func TestEncodingRoundTrip(t *testing.T) {
	t.Parallel()
	for what, body := range seedMessages() {
		decode := func(body []byte) (err error) {
			switch what {
			case 0:
				_, err = decodeBatch(body)
			case frameHello:
				_, err = decodeHello(body)
			case frameVersionVector, framePullRequest:
				_, _, err = decodeVersionVector(body)
			case frameDelta:
				_, err = decodeDelta(body)
			case frameMessage:
				_, _, err = DecodeSessions(body[2:], time.Now())
			case frameAck + 1:
				_, err = decodeAck(body)
			case frameAck + 2:
				_, err = decodeMeta(body)
			}
			return err
		}
		if err := decode(body); err != nil {
			t.Errorf("%d: %v", what, err)
		}
		if err := decode(body[:len(body)-1]); err == nil && what != frameAck {
			t.Errorf("frame type %d: truncated input was accepted", what)
		}
		longer := append(bytes.Clone(body), 1)
		if err := decode(longer); (err == nil) != (what >= frameAck) {
			t.Errorf("%d: made longer: %v", what, err)
		}
	}
	if len(seedMessages()[frameAck+1]) > 256 {
		t.Error("the ack payload does not fit in an acknowledgement")
	}
}

// Values that do not fit the encoding are approximated as closely as possible.
func TestReportClampsFields(t *testing.T) {
	t.Parallel()
	now := time.UnixMilli(1_800_000_000_123)
	for _, c := range []struct{ in, want HealthReport }{
		{
			HealthReport{PeerKey: 1, Status: 2, Reason: 12, StatusSince: now, ProbeLatency: time.Millisecond},
			HealthReport{PeerKey: 1, Status: 2, Reason: 12, StatusSince: now, ProbeLatency: time.Millisecond},
		},
		{HealthReport{StatusSince: now, ProbeLatency: 3 * time.Hour}, HealthReport{StatusSince: now, ProbeLatency: (1<<32 - 1) * time.Microsecond}},
		{HealthReport{StatusSince: now, ProbeLatency: -time.Hour}, HealthReport{StatusSince: now}},
		{HealthReport{PeerKey: 2, Withdrawn: true, Status: 3, StatusSince: now}, HealthReport{PeerKey: 2, Withdrawn: true}},
	} {
		got, err := recordBatch{entries: []recordEntry{c.in.toEntry()}}.records()[0].decodeReport()
		c.want.ReporterNode = nodeID{}.String()
		if err != nil || got != c.want {
			t.Errorf("%+v: %+v %v", c.in, got, err)
		}
	}
	if _, err := (Record{Value: []byte{1}}).decodeReport(); !errors.Is(err, errMalformed) {
		t.Error(err)
	}
}

// A clock that is ahead does not make a session impossible to update.
func TestSessionTimeIsClamped(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 0)
	for _, c := range []struct{ seen, want time.Duration }{{0, 0}, {-time.Hour, -time.Hour}, {4 * time.Second, 4 * time.Second}, {time.Hour, 5 * time.Second}} {
		_, list, err := DecodeSessions(EncodeSessions("z", []StickySession{{Seen: now.Add(c.seen).UnixNano()}}), now)
		if err != nil || len(list) != 1 || list[0].Seen != now.Add(c.want).UnixNano() {
			t.Errorf("%s: %v %v", c.seen, list, err)
		}
	}
}
