package wire

import (
	"errors"
	"io"
	"syscall"
)

// This file lets a Relay decrypt and encrypt. While it runs, crypto/tls only works on the buffers of a tlsRecordConn, and the
// relay moves the records between those and the socket, so nothing blocks the event loop.

// maxUnsentReplyBytes limits the answers to key updates that may wait for a peer that does not read.
const maxUnsentReplyBytes = 16 << 10

var (
	errUnreadReplies = errors.New("peer requests TLS key updates without reading the replies")
	errRenegotiation = errors.New("TLS renegotiation is not supported on a relayed connection")
)

// relayTLS is the TLS state of one side of a Relay.
type relayTLS struct {
	conn             *tlsRecordConn
	readErr          error // ends the input, once the data before it has been forwarded
	unsentPlaintext  int   // how much data the unsent records hold
	unsentReplyBytes int
	mayHaveInput     bool // received records may be left in a buffer, where epoll does not see them
	writeBlocked     bool // data or close_notify waits for the socket to become writable
}

// newRelayTLS returns nil for a plaintext stream.
func newRelayTLS(s *Stream) *relayTLS {
	if s.IsPlaintext() {
		return nil
	}
	return &relayTLS{conn: s.recordLayer, mayHaveInput: true}
}

// setRelayed takes the socket away from crypto/tls, or gives it back. t may be nil.
func (t *relayTLS) setRelayed(relayed bool) {
	if t != nil {
		t.conn.socketDrained = relayed
		t.conn.corked = relayed
	}
}

// read decrypts into p, after at most one read from the socket. It returns data or an error, or neither if no record is
// complete. drained reports that both the socket and the buffers are empty.
func (t *relayTLS) read(p []byte) (n int, drained bool, err error) {
	if !t.mayHaveInput {
		if err := t.conn.fillNow(); err != nil {
			return 0, false, err
		}
		drained = t.conn.writePos < recordBufferSize
		t.mayHaveInput = true
	}
	unsent := t.conn.unsentLen()
	n = t.decrypt(p)
	t.conn.hasReadData = t.conn.hasReadData || n > 0
	if added := t.conn.unsentLen() - unsent; added > 0 {
		t.sendReplies(added)
	}
	if n == 0 && t.readErr != nil {
		return 0, false, t.readErr
	}
	return n, drained && !t.mayHaveInput, nil
}

// decrypt fills p from the buffered records.
func (t *relayTLS) decrypt(p []byte) (n int) {
	for n < len(p) && t.mayHaveInput && t.readErr == nil {
		m, err := t.conn.tls.Read(p[n:])
		n += m
		switch {
		case err != errWouldBlock:
			t.readErr = err
		case t.conn.inBuf != nil: // crypto/tls cannot continue a handshake that had to wait, and repeats its error
			t.readErr = errRenegotiation
		default:
			t.mayHaveInput = false
		}
	}
	return n
}

// sendReplies sends what crypto/tls wrote while it read: an alert, or its own key update. What the socket does not accept
// leaves with the next data, which is soon enough (RFC 8446, 4.6.3).
func (t *relayTLS) sendReplies(size int) {
	t.unsentReplyBytes += size
	if !t.writeBlocked {
		_ = t.sendRecords() // the next read or write reports a broken connection
	}
	if t.unsentReplyBytes > maxUnsentReplyBytes {
		t.readErr = errUnreadReplies
		t.mayHaveInput = true
	}
}

func (t *relayTLS) sendRecords() error {
	err := t.conn.flush(t.conn.socket.TryWrite)
	if t.conn.unsentLen() == 0 {
		t.unsentReplyBytes = 0
	}
	return err
}

// write encrypts all of p, which may be empty, and sends as many records as the socket accepts. It returns how much plaintext
// has left, including that of earlier calls.
func (t *relayTLS) write(p []byte) (sent int, err error) {
	if len(p) > 0 {
		if _, err := t.conn.tls.Write(p); err != nil {
			return 0, err
		}
	}
	if err := t.sendRecords(); err != nil {
		return 0, err
	}
	total := t.unsentPlaintext + len(p)
	t.unsentPlaintext = min(total, t.conn.unsentLen()) // an upper bound, since records are longer than their data
	t.writeBlocked = t.conn.unsentLen() > 0
	return total - t.unsentPlaintext, nil
}

// copyTLSChunk is copyChunk for a direction with TLS on at least one side.
func (f *relayDirection) copyTLSChunk(chunk []byte) error {
	n, drained, err := f.readPlaintext(chunk)
	if err == io.EOF && f.forwardEOF && f.dstTLS != nil {
		return f.sendCloseNotify()
	}
	if err != nil {
		f.sawHangup = false
		return err
	}
	return f.writeChunk(chunk[:n], 0, drained)
}

func (f *relayDirection) readPlaintext(p []byte) (n int, drained bool, err error) {
	if f.srcTLS != nil {
		return f.srcTLS.read(p)
	}
	n, err = ReadNow(uintptr(f.srcFD), p)
	return n, n < len(p), err
}

// sendCloseNotify forwards EOF, and returns io.EOF once the alert has been sent. If it has to wait, the source reports EOF again
// afterwards. Errors mean that the destination is gone, which the opposite direction detects.
func (f *relayDirection) sendCloseNotify() error {
	_ = f.dstTLS.conn.tls.CloseWrite() // only the first call writes the alert
	_, _ = f.dstTLS.write(nil)
	if f.dstTLS.writeBlocked {
		return syscall.EAGAIN
	}
	return io.EOF
}
