package http3

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"
)

// Types of unidirectional streams (RFC 9114, 6.2; RFC 9204, 4.2).
const (
	streamControl = iota
	streamPush
	streamQPACKEncoder
	streamQPACKDecoder
)

// Settings (RFC 9114, 7.2.4.1; RFC 9220, 3).
const (
	settingMaxFieldSectionSize   = 0x06
	settingEnableConnectProtocol = 0x08
)

// maxControlFrameSize limits the known frames on the client's control stream.
const maxControlFrameSize = 4 << 10

// controlReader validates the client's unidirectional streams. Their contents do not affect the server, which neither
// pushes nor uses a dynamic table.
type controlReader struct {
	flood              *floodGuard
	openedByStreamType [streamQPACKDecoder + 1]atomic.Bool // whether the client has opened a stream of each type
}

// read reads a unidirectional stream. It returns a *ConnError, or nil if the stream is to be ignored.
func (c *controlReader) read(src io.Reader) error {
	var r frameReader
	r.reset(src, 64)
	streamType, err := quicvarint.Read(&r)
	switch {
	case err != nil || streamType > streamQPACKDecoder:
		return c.flood.record(floodIgnoredFrames)
	case streamType == streamPush:
		return &ConnError{StreamCreationError, "client opened a push stream"}
	case c.openedByStreamType[streamType].Swap(true):
		return &ConnError{StreamCreationError, "client opened a second control or QPACK stream"}
	case streamType == streamControl:
		err = c.readControlStream(&r)
	default:
		err = c.readQPACKStream(&r, streamType)
	}
	if _, reset := errors.AsType[*quic.StreamError](err); reset || err == io.EOF || err == errTruncatedFrame {
		return &ConnError{ClosedCriticalStream, "client closed a control or QPACK stream"}
	}
	if bad, ok := errors.AsType[*ConnError](err); ok {
		return bad
	}
	return nil // the connection has ended
}

// readControlStream reads frames until an error occurs.
func (c *controlReader) readControlStream(r *frameReader) error {
	ids := clientPushIDLimits{goAway: quicvarint.Max}
	for first := true; ; first = false {
		if err := r.next(); err != nil {
			return err
		}
		if err := c.flood.record(floodIgnoredFrames); err != nil {
			return err
		}
		switch {
		case first && r.frameType != frameSettings:
			return &ConnError{MissingSettings, "client did not start its control stream with SETTINGS"}
		case !isKnownFrame(r.frameType):
			continue
		case !first && !allowedAfterSettings(r.frameType):
			return unexpectedFrame(r.frameType, "on the control stream")
		case r.remaining > maxControlFrameSize:
			return &ConnError{ExcessiveLoad, "client sent too large frame on the control stream"}
		}
		p, err := r.payload()
		switch {
		case err != nil:
		case first:
			err = checkSettings(p)
		default:
			err = ids.checkFrame(r.frameType, p)
		}
		if err != nil {
			return err
		}
	}
}

func allowedAfterSettings(frameType uint64) bool {
	switch frameType {
	case frameCancelPush, frameGoAway, frameMaxPushID, framePriorityUpdate, framePushPriorityUpdate:
		return true
	}
	return false
}

// checkSettings validates the payload of a SETTINGS frame.
func checkSettings(p []byte) error {
	seen := map[uint64]bool{}
	for len(p) > 0 {
		id, value, n := parseVarintPair(p)
		switch {
		case n == 0:
			return &ConnError{FrameError, "client sent truncated SETTINGS frame"}
		case seen[id]:
			return &ConnError{SettingsError, "client sent duplicate setting"}
		case id == 0 || (id >= 0x02 && id <= 0x05):
			return &ConnError{SettingsError, "client sent an HTTP/2 setting that is reserved in HTTP/3"}
		case id == settingEnableConnectProtocol && value > 1:
			return &ConnError{SettingsError, "client sent invalid SETTINGS_ENABLE_CONNECT_PROTOCOL"}
		}
		seen[id] = true
		p = p[n:]
	}
	return nil
}

// clientPushIDLimits holds the IDs in the client's last MAX_PUSH_ID and GOAWAY frames.
type clientPushIDLimits struct{ max, goAway uint64 }

// checkFrame validates the push or stream ID at the start of a control frame such as MAX_PUSH_ID, GOAWAY or
// PRIORITY_UPDATE.
func (ids *clientPushIDLimits) checkFrame(frameType uint64, p []byte) error {
	id, n, err := quicvarint.Parse(p)
	switch {
	case err != nil || (n != len(p) && frameType != framePriorityUpdate && frameType != framePushPriorityUpdate):
		return &ConnError{FrameError, "client sent control frame with invalid length"}
	case frameType == frameMaxPushID && id >= ids.max:
		ids.max = id
	case frameType == frameGoAway && id <= ids.goAway:
		ids.goAway = id
	case frameType == framePriorityUpdate && id%4 == 0: // valid but ignored: requests keep their initial priority
	default:
		return &ConnError{IDError, "client sent control frame with invalid ID"}
	}
	return nil
}

// readQPACKStream reads instructions until an error occurs. Without a dynamic table, an encoder can only set its
// capacity to 0, and a decoder can only cancel a stream (RFC 9204, 4.3 and 4.4).
func (c *controlReader) readQPACKStream(r *frameReader, streamType uint64) error {
	for continued := false; ; {
		b, err := r.ReadByte()
		switch {
		case err != nil:
			return err
		case streamType == streamQPACKEncoder && b != 0x20:
			return &ConnError{QPACKEncoderStreamError, "client used the QPACK dynamic table, whose capacity is 0"}
		case streamType == streamQPACKEncoder:
		case continued: // continuation byte of the stream ID in a QPACK Stream Cancellation
			continued = b&0x80 != 0
		case b&0xc0 != 0x40:
			return &ConnError{QPACKDecoderStreamError, "client acknowledged QPACK dynamic table entries that were never sent"}
		default:
			continued = b == 0x7f
		}
		if err := c.flood.record(floodIgnoredFrames); err != nil {
			return err
		}
	}
}
