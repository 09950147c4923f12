package wire

import "time"

// Splicing saves an eighth of the cost of a 100 KB response over plaintext HTTP/1 (the get-100k benchmark). It is
// optional: if SpliceFrom moves nothing, the body is copied with ordinary reads and writes.

// SpliceResult is the outcome of SpliceFrom.
type SpliceResult struct {
	BytesMoved int64 // bytes written to the destination socket
	// Unsent is data read from src that could not be written without blocking, which stopped the splice. It is valid
	// until the socket is next used.
	Unsent []byte
	// ReadErr and WriteErr are the errors of the source and the destination, if any.
	ReadErr, WriteErr error
}

// SpliceFrom moves up to n bytes from src to s with splice(2), and stops early if s would block. timeout limits each
// wait for data from src; 0 means no limit. If no pipe is available, it moves nothing and reports no error.
func (s *Socket) SpliceFrom(src *Socket, n int64, timeout time.Duration) (res SpliceResult) {
	p, _ := pipePool.Get().(*splicePipe)
	if p == nil {
		return res
	}
	defer p.free()
	for res.BytesMoved < n && res.WriteErr == nil && res.Unsent == nil {
		src.SetReadTimeout(Now(), timeout)
		res.ReadErr = p.fill(src, n-res.BytesMoved)
		if res.ReadErr != nil {
			break
		}
		var moved int
		moved, res.WriteErr = s.tryWriteFunc(p.spliceTo)
		res.BytesMoved += int64(moved)
		if res.WriteErr == nil && p.bufferedBytes > 0 {
			res.Unsent, res.WriteErr = p.readAll()
		}
	}
	return res
}
