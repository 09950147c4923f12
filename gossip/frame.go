package gossip

import (
	"encoding/binary"
	"fmt"
	"io"
)

// Frame types. A frame is a 4-byte length, a 1-byte type and the body. The dialer sends a hello and gets a welcome;
// after that either side may send.
const (
	frameHello   = 1 // magic, ID, boot
	frameWelcome = 2 // ID, boot, sequence number of the last message received
	frameVector  = 3 // the sender's version vector, or the changes to it
	framePull    = 4 // requests the records after the given versions
	frameDelta   = 5 // one node's records after a version
	frameMessage = 6 // sequence number, kind, payload
	frameAck     = 7 // sequence number of the last accepted message
	frameTime    = 8 // the sender's clock, see delay.go
)

const (
	frameHeaderSize = 5
	maxFrameSize    = 512 << 10 // bytes of body
	maxDeltaSize    = 32 << 10  // bytes of entries in one frame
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
		return 0, nil, fmt.Errorf("frame of %d bytes: %w", size, errOversized)
	}
	body, err = io.ReadAll(io.LimitReader(from, int64(size)))
	if err == nil && len(body) < int(size) {
		err = io.ErrUnexpectedEOF
	}
	return header[4], body, err
}

// hello identifies one end of a stream.
type hello struct {
	id   nodeID
	boot uint64
	last uint64 // in a welcome, the last message received from the dialer
}

func (h hello) encode(frameType byte) []byte {
	f := newFrame(frameType)
	f = appendText(f, streamMagic)
	f = append(f, h.id[:]...)
	f = binary.AppendUvarint(f, h.boot)
	return finishFrame(binary.AppendUvarint(f, h.last))
}

func decodeHello(body []byte) (hello, error) {
	r := reader{rest: body}
	if r.text() != streamMagic {
		return hello{}, errMalformed
	}
	h := hello{id: r.id(), boot: r.uvarint(), last: r.uvarint()}
	return h, r.finish()
}

// vectorFrame encodes a vector or pull frame. In a complete vector, the absence of a node is significant too.
func vectorFrame(frameType byte, complete bool, versions map[nodeID]version) []byte {
	f := newFrame(frameType)
	var flags byte
	if complete {
		flags = 1
	}
	f = append(f, flags)
	for id, m := range versions {
		f = append(f, id[:]...)
		f = binary.AppendUvarint(f, m.boot)
		f = binary.AppendUvarint(f, m.seq)
	}
	return finishFrame(f)
}

func decodeVector(body []byte) (complete bool, versions map[nodeID]version, err error) {
	r := reader{rest: body}
	complete = r.byte()&1 != 0
	versions = map[nodeID]version{}
	for r.more() {
		id := r.id()
		versions[id] = version{boot: r.uvarint(), seq: r.uvarint()}
	}
	return complete, versions, r.finish()
}

// deltaFrames splits a delta into frames.
func deltaFrames(d delta) (frames [][]byte) {
	for {
		size, n := 0, 0
		for n < len(d.entries) && size < maxDeltaSize {
			size += entrySize(d.entries[n])
			n++
		}
		part := d
		part.entries = d.entries[:n]
		if n < len(d.entries) {
			part.to = d.entries[n-1].seq
		}
		frames = append(frames, part.encode())
		if n == len(d.entries) {
			return frames
		}
		d.entries, d.from = d.entries[n:], part.to
	}
}

func (d delta) encode() []byte {
	f := append(newFrame(frameDelta), d.writer[:]...)
	f = binary.AppendUvarint(f, d.boot)
	f = binary.AppendUvarint(f, d.from)
	f = binary.AppendUvarint(f, d.to)
	var flags byte
	if d.full {
		flags = 1
	}
	f = append(f, flags)
	for _, e := range d.entries {
		f = appendEntry(f, e)
	}
	return finishFrame(f)
}

func decodeDelta(body []byte) (delta, error) {
	r := reader{rest: body}
	d := delta{batch: batch{writer: r.id(), boot: r.uvarint()}, from: r.uvarint(), to: r.uvarint()}
	d.full = r.byte()&1 != 0
	for r.more() {
		e := r.entry()
		if e.seq <= d.from || e.seq > d.to {
			return delta{}, errMalformed
		}
		d.entries = append(d.entries, e)
	}
	if d.boot == 0 {
		return delta{}, errMalformed
	}
	return d, r.finish()
}
