package http2

import "golang.org/x/net/http2/hpack"

// maxContinuations limits the CONTINUATION frames per header block.
const maxContinuations = 64

// A Decoder is the HPACK decoder for one direction of a connection. It is not safe for concurrent use.
type Decoder struct {
	hpack *hpack.Decoder
	emit  func(name, value string)

	size   int // compressed bytes in the current block
	frames int // frames in the current block
}

// NewDecoder returns a decoder with a dynamic table of at most tableSize bytes. It calls emit for each field in order.
func NewDecoder(tableSize uint32, emit func(name, value string)) *Decoder {
	d := &Decoder{emit: emit}
	d.hpack = hpack.NewDecoder(tableSize, func(f hpack.HeaderField) { d.emit(f.Name, f.Value) })
	return d
}

// Begin starts a header block. An unwanted block must still be decoded, but its fields are not emitted.
func (d *Decoder) Begin(wanted bool) {
	d.size, d.frames = 0, 0
	d.hpack.SetEmitEnabled(wanted)
}

// Ignore stops emitting fields for the rest of the block.
func (d *Decoder) Ignore() { d.hpack.SetEmitEnabled(false) }

// Write decodes one header block fragment. limit is the maximum compressed size of the block in bytes. All errors are
// connection errors.
func (d *Decoder) Write(p []byte, limit int) error {
	d.size += len(p)
	d.frames++
	if d.size > limit || d.frames > 1+maxContinuations {
		return connError(EnhanceYourCalm, "header block too large")
	}
	if _, err := d.hpack.Write(p); err != nil {
		return &ConnError{CompressionError, "invalid header block: " + err.Error()}
	}
	return nil
}

// End ends the block.
func (d *Decoder) End() error {
	if err := d.hpack.Close(); err != nil {
		return &ConnError{CompressionError, "invalid header block: " + err.Error()}
	}
	return nil
}

// Size returns the compressed size of the block so far.
func (d *Decoder) Size() int { return d.size }
