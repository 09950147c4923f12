package http2

import "golang.org/x/net/http2/hpack"

// maxContinuations limits the CONTINUATION frames per header block.
const maxContinuations = 64

// A Decoder is the HPACK decoder for one direction of a connection. It is not safe for concurrent use.
type Decoder struct {
	hpack       *hpack.Decoder
	blockBytes  int // compressed bytes in the current block
	blockFrames int // frames in the current block
}

// NewDecoder returns a decoder with a dynamic table of at most tableSize bytes. It calls emit for each field in order.
func NewDecoder(tableSize uint32, emit func(name, value string)) *Decoder {
	return &Decoder{hpack: hpack.NewDecoder(tableSize, func(f hpack.HeaderField) { emit(f.Name, f.Value) })}
}

// Begin starts a header block. If wanted is false, the block is decoded only to keep the HPACK table in sync, and its
// fields are not passed to the callback.
func (d *Decoder) Begin(wanted bool) {
	d.blockBytes = 0
	d.blockFrames = 0
	d.hpack.SetEmitEnabled(wanted)
}

// IgnoreRestOfBlock stops emitting fields for the rest of the block.
func (d *Decoder) IgnoreRestOfBlock() { d.hpack.SetEmitEnabled(false) }

// Write decodes one header block fragment. limit is the maximum compressed size of the block in bytes. All errors are
// connection errors.
func (d *Decoder) Write(p []byte, limit int) error {
	d.blockBytes += len(p)
	d.blockFrames++
	if d.blockBytes > limit || d.blockFrames > 1+maxContinuations {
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
func (d *Decoder) Size() int { return d.blockBytes }
