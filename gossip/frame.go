package gossip

import (
	"encoding/binary"
	"fmt"
	"io"
)

// Frame types. A frame is a 4-byte length, a 1-byte type and the body. The dialer sends frameHello and gets
// frameHelloResponse; after that either end may send.
const (
	frameHello         = 1 // body: magic string, node ID, boot number
	frameHelloResponse = 2 // body: node ID, boot number, sequence number of the last message received
	frameVersionVector = 3 // the sender's version vector, or the changes to it
	framePullRequest   = 4 // requests, for each listed node, its records newer than a given version
	frameDelta         = 5 // the records that one node has published since a given version
	frameMessage       = 6 // body: sequence number, message kind, payload
	frameAck           = 7 // sequence number of the last accepted message
	frameTimestamp     = 8 // the sender's monotonic time, used to measure queueing delay
)

const (
	frameHeaderSize = 5
	maxFrameSize    = 512 << 10 // maximum body size, in bytes
	maxDeltaSize    = 32 << 10  // target size of the gossip records in one frameDelta, in bytes
	streamMagic     = "weir-sync/1"
)

// newFrame starts a frame; finishFrame fills in its length.
func newFrame(frameType byte) []byte { return append(make([]byte, 4, 64), frameType) }

func finishFrame(f []byte) []byte {
	binary.BigEndian.PutUint32(f, uint32(len(f)-frameHeaderSize))
	return f
}

// readFrame reads one frame. It allocates as data arrives, not by the declared length.
func readFrame(from io.Reader) (frameType byte, body []byte, err error) {
	var header [frameHeaderSize]byte
	if _, err := io.ReadFull(from, header[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(header[:])
	if size > maxFrameSize {
		return 0, nil, fmt.Errorf("read %d-byte frame: %w", size, errOversized)
	}
	body, err = io.ReadAll(io.LimitReader(from, int64(size)))
	if err == nil && len(body) < int(size) {
		err = io.ErrUnexpectedEOF
	}
	return header[4], body, err
}

// streamHello is the handshake message in which a node identifies itself on a gossip TCP stream.
type streamHello struct {
	id              nodeID
	bootCount       uint64
	lastReceivedSeq uint64 // set in frameHelloResponse: sequence number of the last message received from the dialer
}

func (h streamHello) encode(frameType byte) []byte {
	f := newFrame(frameType)
	f = appendShortString(f, streamMagic)
	f = append(f, h.id[:]...)
	f = binary.AppendUvarint(f, h.bootCount)
	return finishFrame(binary.AppendUvarint(f, h.lastReceivedSeq))
}

func decodeHello(body []byte) (streamHello, error) {
	r := wireReader{unread: body}
	if r.shortString() != streamMagic {
		return streamHello{}, errMalformed
	}
	h := streamHello{id: r.id(), bootCount: r.uvarint(), lastReceivedSeq: r.uvarint()}
	return h, r.finish()
}

// encodeVersionVectorFrame encodes a frameVersionVector or framePullRequest frame. complete marks a full sync: versions is then the whole list,
// not just the changes, so the receiver can detect missing nodes.
func encodeVersionVectorFrame(frameType byte, complete bool, versions map[nodeID]recordVersion) []byte {
	f := newFrame(frameType)
	var flags byte
	if complete {
		flags = 1
	}
	f = append(f, flags)
	for id, m := range versions {
		f = append(f, id[:]...)
		f = binary.AppendUvarint(f, m.bootCount)
		f = binary.AppendUvarint(f, m.seq)
	}
	return finishFrame(f)
}

func decodeVersionVector(body []byte) (complete bool, versions map[nodeID]recordVersion, err error) {
	r := wireReader{unread: body}
	complete = r.byte()&1 != 0
	versions = map[nodeID]recordVersion{}
	for r.hasMore() {
		id := r.id()
		versions[id] = recordVersion{bootCount: r.uvarint(), seq: r.uvarint()}
	}
	return complete, versions, r.finish()
}

// deltaFrames encodes one node's changed records as one or more frameDelta frames.
func deltaFrames(d recordDelta) (frames [][]byte) {
	for {
		size, n := 0, 0
		for n < len(d.entries) && size < maxDeltaSize {
			size += entrySize(d.entries[n])
			n++
		}
		part := d
		part.entries = d.entries[:n]
		if n < len(d.entries) {
			part.throughSeq = d.entries[n-1].seq
		}
		frames = append(frames, part.encode())
		if n == len(d.entries) {
			return frames
		}
		d.entries = d.entries[n:]
		d.afterSeq = part.throughSeq
	}
}

func (d recordDelta) encode() []byte {
	f := append(newFrame(frameDelta), d.originNode[:]...)
	f = binary.AppendUvarint(f, d.originBootCount)
	f = binary.AppendUvarint(f, d.afterSeq)
	f = binary.AppendUvarint(f, d.throughSeq)
	var flags byte
	if d.isFullState {
		flags = 1
	}
	f = append(f, flags)
	for _, e := range d.entries {
		f = appendEntry(f, e)
	}
	return finishFrame(f)
}

func decodeDelta(body []byte) (recordDelta, error) {
	r := wireReader{unread: body}
	d := recordDelta{recordBatch: recordBatch{originNode: r.id(), originBootCount: r.uvarint()}, afterSeq: r.uvarint(), throughSeq: r.uvarint()}
	d.isFullState = r.byte()&1 != 0
	for r.hasMore() {
		e := r.entry()
		if e.seq <= d.afterSeq || e.seq > d.throughSeq {
			return recordDelta{}, errMalformed
		}
		d.entries = append(d.entries, e)
	}
	if d.originBootCount == 0 {
		return recordDelta{}, errMalformed
	}
	return d, r.finish()
}
