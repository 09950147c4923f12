package http2

// A FrameReader splits received bytes into frames. It buffers only an incomplete frame. It is not safe for concurrent
// use.
type FrameReader struct {
	// MaxSize is the largest payload allowed; 0 means DefaultFrameSize.
	MaxSize int

	partial []byte // an incomplete frame
}

// Next returns the next frame in p and the bytes after it. If p does not complete a frame, Next buffers it and ok is
// false; pass only new data to the next call. payload is valid until the next call.
func (r *FrameReader) Next(p []byte) (h FrameHeader, payload, rest []byte, ok bool, err error) {
	if len(r.partial) > 0 {
		return r.continuePartial(p)
	}
	if len(p) < FrameHeaderSize {
		r.savePartial(p)
		return h, nil, nil, false, nil
	}
	h = parseFrameHeader(p)
	if err := r.checkSize(&h); err != nil {
		return h, nil, nil, false, err
	}
	if end := FrameHeaderSize + h.Length; end <= len(p) {
		return h, p[FrameHeaderSize:end:end], p[end:], true, nil
	}
	r.savePartial(p)
	return h, nil, nil, false, nil
}

// continuePartial adds p to the buffered incomplete frame.
func (r *FrameReader) continuePartial(p []byte) (h FrameHeader, payload, rest []byte, ok bool, err error) {
	if n := FrameHeaderSize - len(r.partial); n > 0 {
		n = min(n, len(p))
		r.partial, p = append(r.partial, p[:n]...), p[n:]
		if len(r.partial) < FrameHeaderSize {
			return h, nil, nil, false, nil
		}
	}
	h = parseFrameHeader(r.partial)
	if err := r.checkSize(&h); err != nil {
		return h, nil, nil, false, err
	}
	n := min(FrameHeaderSize+h.Length-len(r.partial), len(p))
	r.partial, p = append(r.partial, p[:n]...), p[n:]
	if len(r.partial) < FrameHeaderSize+h.Length {
		return h, nil, nil, false, nil
	}
	payload = r.partial[FrameHeaderSize:]
	r.partial = r.partial[:0]
	return h, payload, p, true, nil
}

func (r *FrameReader) savePartial(p []byte) { r.partial = append(r.partial[:0], p...) }

func (r *FrameReader) checkSize(h *FrameHeader) error {
	limit := r.MaxSize
	if limit == 0 {
		limit = DefaultFrameSize
	}
	if h.Length > limit {
		return connError(FrameSizeError, "frame larger than SETTINGS_MAX_FRAME_SIZE")
	}
	return nil
}

// HasPartial reports whether an incomplete frame is buffered.
func (r *FrameReader) HasPartial() bool { return len(r.partial) > 0 }

// Trim frees the buffer if it is empty.
func (r *FrameReader) Trim() {
	if len(r.partial) == 0 {
		r.partial = nil
	}
}
