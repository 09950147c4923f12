package request

import (
	"errors"
	"os"
)

// Fetcher gets the response to a request from an upstream, or from a cache in front of another Fetcher. It returns the
// upstream's response as is, without the changes that a location applies per client.
type Fetcher interface {
	// Fetch returns once the response header has arrived. It stores the headers in r.UpstreamHeader and sets Status,
	// ReasonPhrase, Length and NoBody in r.Response. The caller must Close the body. A nil body means that there is no
	// response; the Action then says how to proceed.
	Fetch(r *Request) (ResponseBody, Action)
}

// ResponseBody reads the body of a fetched response. It is used by one goroutine.
type ResponseBody interface {
	// Next returns the next chunk, which may be empty and is valid until the next call. After the last chunk it returns
	// io.EOF, with the trailers in r.UpstreamTrailers. Before blocking, it flushes buffered body data to the client.
	// Any other error is ErrClientClosed or means a truncated response, which has been logged.
	Next() (Chunk, error)
	// Remaining returns the number of unread bytes, or -1 if that is unknown. It is 0 after the last chunk.
	Remaining() int64
	// SetLogContext sets r.UpstreamURL to where the response came from, so that error log messages include it.
	SetLogContext()
	// Close releases the body and discards any unread data.
	Close()
}

// BufferedBody is a ResponseBody that can tell whether reading it would have to wait.
type BufferedBody interface {
	// IsBuffered reports whether the rest of the body has a known length, is not empty and has already been received.
	IsBuffered() bool
}

// Chunk is a part of a body: either bytes or a section of a file.
type Chunk struct {
	Bytes           []byte
	ValidUntilClose bool     // Bytes stays valid until ResponseBody.Close, not just until the next chunk is read
	File            *os.File // if nil, the data is in Bytes
	Offset, Length  int64    // the section of File
}

// ErrClientClosed is returned by ResponseBody.Next when the client has disconnected.
var ErrClientClosed = errors.New("client closed connection")
