package proxy

// IsBuffered implements request.BufferedBody.
func (x *upstreamFetch) IsBuffered() bool {
	left := x.Remaining()
	return left > 0 && x.conn != nil && int64(len(x.conn.Buffered())) >= left
}
