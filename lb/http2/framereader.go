package http2

// A FrameReader splits received bytes into frames. It buffers only an incomplete frame. It is not safe for concurrent
// use.
type FrameReader struct {
	partialFrame []byte // an incomplete frame
}

// Next returns the next frame in p and the bytes after it. If p does not complete a frame, Next buffers it and ok is
// false; pass only new data to the next call. payload is valid until the next call.
func (r *FrameReader) Next(p []byte) (h FrameHeader, payload, rest []byte, ok bool, err error) {
	if len(r.partialFrame) > 0 {
		return r.continuePartial(p)
	}
	if len(p) < FrameHeaderSize {
		r.savePartial(p)
		return h, nil, nil, false, nil
	}
	h = parseFrameHeader(p)
	if err := checkFrameSize(&h); err != nil {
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
	if n := FrameHeaderSize - len(r.partialFrame); n > 0 {
		n = min(n, len(p))
		r.partialFrame = append(r.partialFrame, p[:n]...)
		p = p[n:]
		if len(r.partialFrame) < FrameHeaderSize {
			return h, nil, nil, false, nil
		}
	}
	h = parseFrameHeader(r.partialFrame)
	if err := checkFrameSize(&h); err != nil {
		return h, nil, nil, false, err
	}
	n := min(FrameHeaderSize+h.Length-len(r.partialFrame), len(p))
	r.partialFrame = append(r.partialFrame, p[:n]...)
	p = p[n:]
	if len(r.partialFrame) < FrameHeaderSize+h.Length {
		return h, nil, nil, false, nil
	}
	payload = r.partialFrame[FrameHeaderSize:]
	r.partialFrame = r.partialFrame[:0]
	return h, payload, p, true, nil
}

func (r *FrameReader) savePartial(p []byte) { r.partialFrame = append(r.partialFrame[:0], p...) }

func checkFrameSize(h *FrameHeader) error {
	if h.Length > DefaultFrameSize { // weir never advertises a larger SETTINGS_MAX_FRAME_SIZE
		return connError(FrameSizeError, "frame larger than SETTINGS_MAX_FRAME_SIZE")
	}
	return nil
}

// HasPartial reports whether an incomplete frame is buffered.
func (r *FrameReader) HasPartial() bool { return len(r.partialFrame) > 0 }

// TrimMemory frees the buffer if it is empty.
func (r *FrameReader) TrimMemory() {
	if len(r.partialFrame) == 0 {
		r.partialFrame = nil
	}
}
