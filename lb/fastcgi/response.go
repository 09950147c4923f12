package fastcgi

import (
	"encoding/binary"
	"fmt"
)

// A Decoder incrementally splits the records of one FastCGI response into its stdout and stderr streams. It buffers
// nothing. The zero value is ready to use.
type Decoder struct {
	recordType               RecordType // type of the current record
	contentLeft, paddingLeft int        // unread bytes of the current record
	stdoutClosed             bool
}

// Next skips the record framing at the start of src. It returns the number of bytes skipped, and the Stdout or Stderr
// data that follows them. The caller must pass the number of data bytes that it consumes to Advance. If data is empty,
// the response is complete or more input is needed. Errors are not recoverable.
func (d *Decoder) Next(src []byte) (t RecordType, skipped int, data []byte, err error) {
	for {
		rest := src[skipped:]
		if d.contentLeft > 0 {
			return d.recordType, skipped, rest[:min(d.contentLeft, len(rest))], nil
		}
		n := min(d.paddingLeft, len(rest))
		d.paddingLeft -= n
		skipped += n
		if d.recordType == typeEndRequest || len(rest)-n < recordHeaderSize {
			return 0, skipped, nil, nil
		}
		if err := d.startRecord(rest[n:]); err != nil {
			return 0, skipped, nil, err
		}
		skipped += recordHeaderSize
	}
}

// startRecord parses a record header.
func (d *Decoder) startRecord(h []byte) error {
	t := RecordType(h[1])
	id := binary.BigEndian.Uint16(h[2:])
	length := int(binary.BigEndian.Uint16(h[4:]))
	switch {
	case h[0] != protocolVersion:
		return fmt.Errorf("upstream sent unsupported FastCGI protocol version: %d", h[0])
	case t != Stdout && t != Stderr && t != typeEndRequest:
		return fmt.Errorf("upstream sent invalid FastCGI record type: %d", t)
	case id != requestID:
		return fmt.Errorf("upstream sent unexpected FastCGI request id: %d", id)
	case t == Stdout && length > 0 && d.stdoutClosed:
		return fmt.Errorf("upstream sent %d bytes after the end of FastCGI stdout", length)
	}
	d.recordType = t
	d.contentLeft = length
	d.paddingLeft = int(h[6])
	if t == typeEndRequest { // skip the content of END_REQUEST as padding: the exit status does not affect the response
		d.contentLeft = 0
		d.paddingLeft = d.paddingLeft + length
	}
	d.stdoutClosed = d.stdoutClosed || t == typeEndRequest || (t == Stdout && length == 0)
	return nil
}

// Advance consumes n bytes of the data that Next returned, and reports whether that completes the record.
func (d *Decoder) Advance(n int) (recordEnded bool) {
	d.contentLeft -= n
	return d.contentLeft == 0
}

// StdoutClosed reports whether all of Stdout has been consumed. Stderr data may still follow.
func (d *Decoder) StdoutClosed() bool { return d.stdoutClosed }

// Done reports whether the END_REQUEST record has been consumed, so that the connection can carry another request.
func (d *Decoder) Done() bool { return d.recordType == typeEndRequest && d.paddingLeft == 0 }
