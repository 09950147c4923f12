package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// MaxBodySize is the maximum size of an RPC request or response body, in bytes.
const MaxBodySize = 1 << 20

// maxFrameSize is the maximum size of a frame: a body and its header.
const maxFrameSize = MaxBodySize + 1<<10

// errMalformedFrame reports a malformed frame. The connection is unusable afterwards.
var errMalformedFrame = errors.New("malformed RPC frame")

// writeFrame writes a four-byte big-endian length followed by the payload.
func writeFrame(w io.Writer, payload []byte) error {
	if len(payload) > maxFrameSize {
		return fmt.Errorf("RPC frame of %d bytes exceeds the limit of %d", len(payload), maxFrameSize)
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
	if n > maxFrameSize {
		return nil, fmt.Errorf("%w: declared length %d exceeds the limit of %d", errMalformedFrame, n, maxFrameSize)
	}
	payload, err := io.ReadAll(io.LimitReader(r, n))
	if err == nil && int64(len(payload)) < n {
		err = io.ErrUnexpectedEOF
	}
	return payload, err
}

// rpcRequest is an RPC request. It is encoded as a 1-byte method length, the method, a 4-byte timeout in milliseconds,
// and the body.
type rpcRequest struct {
	method    string
	timeoutMS uint32 // how much longer the caller will wait
	body      []byte
}

func (q *rpcRequest) encode() ([]byte, error) {
	if q.method == "" || len(q.method) > 255 || len(q.body) > MaxBodySize {
		return nil, fmt.Errorf("invalid RPC %q with a body of %d bytes: the method name must have 1 to 255 bytes and the body at most %d",
			q.method, len(q.body), MaxBodySize)
	}
	b := append([]byte{byte(len(q.method))}, q.method...)
	b = binary.BigEndian.AppendUint32(b, q.timeoutMS)
	return append(b, q.body...), nil
}

func decodeRequest(b []byte) (q rpcRequest, err error) {
	if len(b) < 1 || len(b) < 1+int(b[0])+4 || b[0] == 0 {
		return q, fmt.Errorf("%w: truncated request", errMalformedFrame)
	}
	n := 1 + int(b[0])
	q.method = string(b[1:n])
	q.timeoutMS = binary.BigEndian.Uint32(b[n:])
	q.body = b[n+4:]
	if len(q.body) > MaxBodySize {
		return q, fmt.Errorf("%w: request body of %d bytes is too large", errMalformedFrame, len(q.body))
	}
	return q, nil
}

// Status codes: the first byte of an RPC response, and of the message with which a node accepts or refuses a connection
// after the TLS handshake.
const (
	statusOK            = 0 // followed by the response body
	statusHandlerFailed = 1 // followed by an error message
	statusRefused       = 2 // followed by an error message; no handler ran
)

// encodeResponse returns the status byte followed by rest.
func encodeResponse(status byte, rest []byte) []byte { return append([]byte{status}, rest...) }

func decodeResponse(b []byte) (status byte, rest []byte, err error) {
	if len(b) == 0 || b[0] > statusRefused {
		return 0, nil, fmt.Errorf("%w: response has no valid status byte", errMalformedFrame)
	}
	return b[0], b[1:], nil
}
