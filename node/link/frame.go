package link

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// MaxBody is the maximum size of an RPC request or response body, in bytes.
const MaxBody = 1 << 20

// maxFrame is the maximum size of a frame: a body and its header.
const maxFrame = MaxBody + 1<<10

// errFrame reports a malformed frame. The connection is unusable afterwards.
var errFrame = errors.New("malformed frame")

// writeFrame writes a four-byte big-endian length followed by the payload.
func writeFrame(w io.Writer, payload []byte) error {
	if len(payload) > maxFrame {
		return fmt.Errorf("frame of %d bytes, more than %d", len(payload), maxFrame)
	}
	b := make([]byte, 0, 4+len(payload))
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
	_, err := w.Write(append(b, payload...))
	return err
}

// readFrame reads one frame. It allocates memory as data arrives, not for the announced length.
func readFrame(r io.Reader) ([]byte, error) {
	var header [4]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint32(header[:]))
	if n > maxFrame {
		return nil, fmt.Errorf("%w: %d bytes are announced, more than %d", errFrame, n, maxFrame)
	}
	payload, err := io.ReadAll(io.LimitReader(r, n))
	if err == nil && int64(len(payload)) < n {
		err = io.ErrUnexpectedEOF
	}
	return payload, err
}

// request is an RPC request. Its encoding is method(1+n), timeout in milliseconds(4), body.
type request struct {
	method    string
	timeoutMS uint32 // how much longer the caller will wait
	body      []byte
}

func (q *request) encode() ([]byte, error) {
	if q.method == "" || len(q.method) > 255 || len(q.body) > MaxBody {
		return nil, fmt.Errorf("call %q with %d bytes cannot be sent: a verb has 1 to 255 bytes, a body at most %d", q.method, len(q.body), MaxBody)
	}
	b := append([]byte{byte(len(q.method))}, q.method...)
	b = binary.BigEndian.AppendUint32(b, q.timeoutMS)
	return append(b, q.body...), nil
}

func decodeRequest(b []byte) (q request, err error) {
	if len(b) < 1 || len(b) < 1+int(b[0])+4 || b[0] == 0 {
		return q, fmt.Errorf("%w: a call is cut off", errFrame)
	}
	n := 1 + int(b[0])
	q.method, q.timeoutMS, q.body = string(b[1:n]), binary.BigEndian.Uint32(b[n:]), b[n+4:]
	if len(q.body) > MaxBody {
		return q, fmt.Errorf("%w: a body of %d bytes", errFrame, len(q.body))
	}
	return q, nil
}

// The first byte of a response, and of the greeting that the accepting side sends after the handshake.
const (
	statusOK      = 0 // followed by the response body
	statusFailed  = 1 // followed by an error message
	statusRefused = 2 // followed by an error message; no handler ran
)

// encodeResponse returns the status byte followed by rest.
func encodeResponse(status byte, rest []byte) []byte { return append([]byte{status}, rest...) }

func decodeResponse(b []byte) (status byte, rest []byte, err error) {
	if len(b) == 0 || b[0] > statusRefused {
		return 0, nil, fmt.Errorf("%w: a response without status", errFrame)
	}
	return b[0], b[1:], nil
}
