package filter

import (
	"io"
	"sync"

	"github.com/weir-lb/weir/lb/request"
)

// compressionWriter is the interface common to all compression libraries.
type compressionWriter interface {
	io.WriteCloser
	Flush() error
	Reset(io.Writer)
}

// bodyCompressor is the rewriter that compresses a body.
type bodyCompressor struct {
	compressionWriter
	output []byte // compressed bytes written by the encoder
	r      *request.Request
	pool   *sync.Pool
}

// acquireCompressor takes a compressor from pool for a request.
func acquireCompressor(r *request.Request, pool *sync.Pool) *bodyCompressor {
	p := pool.Get().(*bodyCompressor)
	p.r = r
	p.pool = pool
	p.Reset((*compressorOutputWriter)(p))
	return p
}

// compressorOutputWriter is the io.Writer through which the encoder appends to a bodyCompressor's output.
type compressorOutputWriter bodyCompressor

func (p *compressorOutputWriter) Write(b []byte) (int, error) {
	p.output = append(p.output, b...)
	return len(b), nil
}

// Release implements request.Resource.
func (p *bodyCompressor) Release() {
	pool := p.pool
	p.r = nil
	p.pool = nil
	p.output = nil
	pool.Put(p)
}

func (p *bodyCompressor) write(dst, b []byte) ([]byte, error) {
	p.r.Response.UncompressedBytesSoFar += int64(len(b))
	p.output = dst
	_, err := p.Write(b)
	return p.takeOutput(err)
}

func (p *bodyCompressor) flush(dst []byte) ([]byte, error) {
	p.output = dst
	return p.takeOutput(p.Flush())
}

func (p *bodyCompressor) end(dst []byte) ([]byte, error) {
	p.output = dst
	return p.takeOutput(p.Close())
}

func (p *bodyCompressor) takeOutput(err error) ([]byte, error) {
	output := p.output
	p.output = nil
	return output, err
}
