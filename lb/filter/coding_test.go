package filter

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/request"
)

func TestAcceptQuality(t *testing.T) {
	t.Parallel()
	for accept, want := range map[string]int{
		"": 0, "gzip": 1000, "GZip": 1000, "br, gzip": 1000, "br,gzip ,x": 1000, "x-gzip": 0, "gzipped": 0, "*": 0, "gzi": 0,
		"gzip;q=1": 1000, "gzip;q=1.000": 1000, "gzip;q=1.001": 0, "gzip;q=0.5": 500, "gzip; q=0.123": 123, "gzip;Q=0.05": 50,
		"gzip;q=0": 0, "gzip;q=0.000": 0, "gzip;q=0.": 0, "gzip;q=": 0, "gzip;q=2": 0, "gzip;q=0.1234": 0, "gzip;q=0,5": 0, "gzip;x=1": 0,
		"gzip;": 0, ",,gzip": 1000, "gzip;q=0.5, gzip": 500,
	} {
		if got := acceptEncodingQValue([]byte(accept), codingGzip); got != want {
			t.Errorf("%q: %d, not %d", accept, got, want)
		}
	}
}

func decompressReader(t *testing.T, coding string, compressed io.Reader) io.Reader {
	t.Helper()
	switch coding {
	case codingBrotli:
		return brotli.NewReader(compressed)
	case codingZstd:
		z, err := zstd.NewReader(compressed, zstd.WithDecoderConcurrency(1))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(z.Close)
		return z
	}
	z, err := gzip.NewReader(compressed)
	if err != nil {
		t.Fatal(err)
	}
	return z
}

// TestCompressors covers every level of every coding, using a compressor that already served another request.
func TestCompressors(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	text := []byte(strings.Repeat("Once there was a page, and it was long. ", 5000))
	for coding, pools := range compressorPools {
		for level, pool := range pools {
			for range 2 {
				r := &request.Request{}
				s := &sink{capacity: -1}
				r.Reset(&client.ConnInfo{}, 0)
				r.Out = newRewritingWriter(r, s, acquireCompressor(r, pool))
				if err := errors.Join(r.Out.Write(text), r.Out.End(nil)); err != nil {
					t.Fatal(coding, level, err)
				}
				size := s.body.Len()
				got, err := io.ReadAll(decompressReader(t, coding, &s.body))
				if err != nil || !bytes.Equal(got, text) {
					t.Errorf("%s %d: %d bytes, %v", coding, level, len(got), err)
				}
				if level > 0 && size > len(text)/10 {
					t.Errorf("%s %d: still %d bytes long", coding, level, size)
				}
				if r.Response.UncompressedBytesSoFar != int64(len(text)) {
					t.Errorf("%s %d: %d bytes counted", coding, level, r.Response.UncompressedBytesSoFar)
				}
				r.Release()
			}
		}
	}
}

// Flushed output can be decoded before the rest arrives.
func TestCompressorFlush(t *testing.T) {
	t.Parallel()
	for coding, pools := range compressorPools {
		r := &request.Request{}
		s := &sink{capacity: -1}
		r.Reset(&client.ConnInfo{}, 0)
		r.Response.Unbuffered = true
		r.Out = newRewritingWriter(r, s, acquireCompressor(r, pools[1]))
		var got []byte
		chunk := make([]byte, 100)
		var in chunkReader
		plain := io.Reader(nil)
		for _, word := range []string{"one", "two", "three"} {
			if err := errors.Join(r.Out.Write([]byte(word)), r.Out.Flush()); err != nil {
				t.Fatal(err)
			}
			in = append(in, bytes.TrimSuffix(bytes.Clone(s.body.Bytes()), []byte("|")))
			s.body.Reset()
			if plain == nil {
				plain = decompressReader(t, coding, &in)
			}
			for len(got) < len("onetwothree") && !bytes.HasSuffix(got, []byte(word)) {
				n, err := plain.Read(chunk)
				got = append(got, chunk[:n]...)
				if err != nil {
					t.Fatalf("%s: %q, then %v", coding, got, err)
				}
			}
		}
		r.Release()
	}
}

// chunkReader returns its chunks in order, then an error.
type chunkReader [][]byte

var errTooEarly = errors.New("read beyond the data that has arrived")

func (p *chunkReader) Read(b []byte) (int, error) {
	if len(*p) == 0 {
		return 0, errTooEarly
	}
	n := copy(b, (*p)[0])
	(*p)[0] = (*p)[0][n:]
	if len((*p)[0]) == 0 {
		*p = (*p)[1:]
	}
	return n, nil
}

func gzipped(t testing.TB, text []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write(text); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestDecompressor(t *testing.T) {
	t.Parallel()
	text := make([]byte, 100_000)
	for i := range text {
		text[i] = "abcdefgh"[rand.IntN(8)]
	}
	whole := gzipped(t, text)
	for _, step := range []int{1, 7, 1000, len(whole)} {
		r := &request.Request{}
		s := &sink{capacity: -1}
		r.Reset(&client.ConnInfo{}, 0)
		r.Out = newRewritingWriter(r, s, newDecompressor(r))
		for rest := whole; len(rest) > 0; {
			n := min(step, len(rest))
			if err := r.Out.Write(rest[:n]); err != nil {
				t.Fatal(err)
			}
			rest = rest[n:]
		}
		if err := r.Out.End(nil); err != nil || !bytes.Equal(s.body.Bytes(), text) {
			t.Errorf("in steps of %d: %d bytes, %v", step, s.body.Len(), err)
		}
		r.Release()
	}
}

// A truncated or uncompressed body is an error and leaks no goroutine.
func TestDecompressorErrors(t *testing.T) {
	t.Parallel()
	whole := gzipped(t, []byte("some text"))
	for name, body := range map[string][]byte{
		"cut":       whole[:len(whole)-9],
		"no gzip":   []byte("some text, as it is"),
		"wrong sum": append(whole[:len(whole)-8:len(whole)-8], "12345678"...),
	} {
		r := &request.Request{}
		s := &sink{capacity: -1}
		r.Reset(&client.ConnInfo{}, 0)
		u := newDecompressor(r)
		r.Out = newRewritingWriter(r, s, u)
		err := r.Out.Write(body)
		if err == nil {
			err = r.Out.End(nil)
		}
		if err == nil || s.closed {
			t.Errorf("%s: no error", name)
		}
		r.Release()
		if _, more := u.nextChunk(); more {
			t.Errorf("%s: nextChunk reports more data, want none", name)
		}
	}
}

// 64 MB of zeros compress to 64 KB.
func TestDecompressorMemoryIsBounded(t *testing.T) {
	testtier.NoRace(t)
	var bomb bytes.Buffer
	z, err := gzip.NewWriterLevel(&bomb, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	zeros := make([]byte, 1<<20)
	for range 64 {
		if _, err := z.Write(zeros); err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	r := &request.Request{}
	s := &sink{capacity: 1 << 10}
	r.Reset(&client.ConnInfo{}, 0)
	r.Out = newRewritingWriter(r, s, newDecompressor(r))
	defer r.Release()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 2 { // the client reads nothing
		if _, err := r.Out.TryWrite(bomb.Bytes()); err != nil {
			t.Fatal(err)
		}
	}
	runtime.ReadMemStats(&after)
	if grown := after.TotalAlloc - before.TotalAlloc; grown > 16<<20 {
		t.Errorf("%d bytes were allocated", grown)
	}
	if len(s.pending) > 2<<20 {
		t.Errorf("%d bytes are buffered for the client", len(s.pending))
	}
}
