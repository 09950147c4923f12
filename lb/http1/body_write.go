package http1

import "github.com/weir-lb/weir/lb/request"

// ChunkTail follows the data of every chunk.
const ChunkTail = "\r\n"

// ChunkOverhead is the maximum combined size of a chunk header and ChunkTail.
const ChunkOverhead = 16 + 2 + len(ChunkTail)

// AppendChunkHeader appends the size line for n bytes of data (RFC 9112, 7.1). n must be positive, because an empty
// chunk ends the body.
func AppendChunkHeader(dst []byte, n int) []byte {
	const digits = "0123456789abcdef"
	shift := 0
	for n>>shift > 15 {
		shift += 4
	}
	for ; shift >= 0; shift -= 4 {
		dst = append(dst, digits[n>>shift&15])
	}
	return append(dst, "\r\n"...)
}

// AppendChunk appends p as one chunk, or nothing if p is empty.
func AppendChunk(dst, p []byte) []byte {
	if len(p) == 0 {
		return dst
	}
	dst = AppendChunkHeader(dst, len(p))
	dst = append(dst, p...)
	return append(dst, ChunkTail...)
}

// AppendLastChunk appends the final chunk and all trailers that are not marked as skipped. trailers may be nil.
func AppendLastChunk(dst []byte, trailers *request.Header) []byte {
	dst = append(dst, "0\r\n"...)
	if trailers != nil {
		dst = trailers.AppendFields(dst)
	}
	return append(dst, "\r\n"...)
}
