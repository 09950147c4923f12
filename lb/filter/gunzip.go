package filter

import (
	"bufio"
	"errors"
	"io"
	"iter"
	"net/http"
	"sync"

	"github.com/klauspost/compress/gzip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// newGunzipFilter returns the filter for gunzip, which decompresses gzip responses for clients that do not accept gzip.
func newGunzipFilter(conf *config.Location, table *variable.Table) (Filter, error) {
	if !conf.Coding.Gunzip {
		return Filter{}, nil
	}
	t, err := newNegotiator(&conf.Coding, table)
	return Filter{
		Subrequests: true,
		Rewrites: func(r *request.Request) bool {
			coding, _ := responseHeader(&r.Response, request.HeaderContentEncoding)
			if !request.EqualFold(coding, []byte(codingGzip)) || r.Response.Status == http.StatusPartialContent {
				return false
			}
			r.Response.VaryEncoding = conf.Coding.GzipVary
			return t.quality(r, codingGzip) == 0
		},
		Header: func(r *request.Request) {
			r.Response.Set(request.HeaderContentEncoding, nil)
			markRewritten(r)
		},
		Body: func(r *request.Request, next request.ResponseWriter) request.ResponseWriter {
			return newRewriteOut(r, next, newDecompressor(r))
		},
	}, err
}

// decompressor is the rewriter that decodes gzip. gzip.Reader pulls its input while a rewriter has input pushed to it,
// so the reader runs as a coroutine that yields when it needs more.
type decompressor struct {
	r     *request.Request
	in    []byte // unread input
	eof   bool   // no more input will come
	err   error
	next  func() (chunk []byte, ok bool) // ok is false at the end; a nil chunk requests more input
	stop  func()
	yield func([]byte) bool // suspends the coroutine until next is called
}

func newDecompressor(r *request.Request) *decompressor {
	d := &decompressor{r: r}
	d.next, d.stop = iter.Pull(d.decompress)
	return d
}

// Pools of readers and buffers for decompressors.
var (
	gunzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
	gunzipInputs  = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, rewriteChunkSize) }}
	gunzipOutputs = sync.Pool{New: func() any { return new([16 << 10]byte) }}
)

// decompress yields the decompressed body in chunks.
func (d *decompressor) decompress(yield func([]byte) bool) {
	z, in, out := gunzipReaders.Get().(*gzip.Reader), gunzipInputs.Get().(*bufio.Reader), gunzipOutputs.Get().(*[16 << 10]byte)
	defer func() {
		in.Reset(nil)
		gunzipReaders.Put(z)
		gunzipInputs.Put(in)
		gunzipOutputs.Put(out)
	}()
	d.yield = yield
	in.Reset(d)
	if d.err = z.Reset(in); d.err == io.EOF { // an empty body is not gzip data and needs no decoding
		d.err = nil
		return
	}
	for d.err == nil {
		var n int
		n, d.err = z.Read(out[:])
		if n > 0 && !yield(out[:n]) {
			return
		}
	}
	if d.err == io.EOF {
		d.err = nil
	}
}

var errResponseAborted = errors.New("reply given up")

// Read implements io.Reader. It supplies the input of gzip.Reader.
func (d *decompressor) Read(p []byte) (int, error) {
	for len(d.in) == 0 {
		if d.eof {
			return 0, io.EOF
		}
		if !d.yield(nil) {
			return 0, errResponseAborted
		}
	}
	n := copy(p, d.in)
	d.in = d.in[n:]
	return n, nil
}

func (d *decompressor) write(dst, p []byte) ([]byte, error) {
	d.in = p
	for {
		chunk, ok := d.next()
		switch {
		case !ok:
			if d.err != nil {
				d.r.LogError(errorlog.Error, "inflate() failed: "+d.err.Error())
			}
			return dst, d.err
		case chunk == nil:
			return dst, nil
		}
		dst = append(dst, chunk...)
	}
}

func (d *decompressor) flush(dst []byte) ([]byte, error) { return dst, nil }

func (d *decompressor) end(dst []byte) ([]byte, error) {
	d.eof = true
	return d.write(dst, nil)
}

// Release implements request.Resource.
func (d *decompressor) Release() { d.stop() }
