package http2

import "encoding/binary"

// maxWindow is the maximum flow-control window (RFC 9113, 6.9.1).
const maxWindow = 1<<31 - 1

// SendWindow is the outbound flow-control window of a stream or connection. It can be negative after the peer lowers
// its initial window size.
type SendWindow struct{ available int32 }

// NewSendWindow returns a window of n bytes.
func NewSendWindow(n int32) SendWindow { return SendWindow{n} }

// Size returns the number of bytes that may be sent. It can be negative.
func (w *SendWindow) Size() int { return int(w.available) }

// Consume subtracts n bytes, which must be available.
func (w *SendWindow) Consume(n int) { w.available -= int32(n) }

// Add adds n, which may be negative. It returns false if the window would exceed the limit of RFC 9113, 6.9.1.
func (w *SendWindow) Add(n int32) bool {
	sum := int64(w.available) + int64(n)
	if sum > maxWindow || sum < -maxWindow {
		return false
	}
	w.available = int32(sum)
	return true
}

// RecvWindow is the inbound flow-control window of a stream or connection. It batches window updates.
type RecvWindow struct {
	fullSize      int32 // window size when nothing is buffered
	available     int32 // bytes the peer may send now
	pendingUpdate int32 // bytes consumed but not yet returned in a WINDOW_UPDATE
}

// NewRecvWindow returns a window of n bytes.
func NewRecvWindow(n int32) RecvWindow { return RecvWindow{fullSize: n, available: n} }

// Receive accounts for n received bytes. It returns false if they exceed the window.
func (w *RecvWindow) Receive(n int) bool {
	if int64(n) > int64(w.available) {
		return false
	}
	w.available -= int32(n)
	return true
}

// Consume releases n buffered bytes and returns the WINDOW_UPDATE increment to send now, or 0.
func (w *RecvWindow) Consume(n int) (update int32) {
	w.pendingUpdate += int32(n)
	if w.pendingUpdate < w.fullSize/2 {
		return 0
	}
	update = w.pendingUpdate
	w.pendingUpdate = 0
	w.available += update
	return update
}

// Grow raises the window to size and returns the WINDOW_UPDATE increment, or 0 if it is already that large.
func (w *RecvWindow) Grow(size int32) (update int32) {
	if size <= w.fullSize {
		return 0
	}
	update = size - w.fullSize
	w.fullSize = size
	w.available += update
	return update
}

func parseWindowUpdate(h *FrameHeader, p []byte) (n int32, err error) {
	if len(p) != 4 {
		return 0, connError(FrameSizeError, "WINDOW_UPDATE frame of invalid length")
	}
	n = int32(binary.BigEndian.Uint32(p) & maxWindow)
	if n > 0 {
		return n, nil
	}
	if h.Stream == 0 {
		return 0, connError(ProtocolError, "WINDOW_UPDATE frame with an increment of 0")
	}
	return 0, streamError(h.Stream, ProtocolError, "WINDOW_UPDATE frame with an increment of 0")
}
