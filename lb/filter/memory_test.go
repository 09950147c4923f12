package filter

import (
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// TestCompressorMemory checks what a response in progress holds at the default settings. It
// measures the whole heap, so it must not run in parallel.
func TestCompressorMemory(t *testing.T) {
	var text []byte
	for random := rand.New(rand.NewPCG(1, 2)); len(text) < 1<<20; {
		text = append(strconv.AppendInt(append(text, "<li>item "...), random.Int64N(5000), 36), "</li>\n"...)
	}
	conf := config.CompressionSettings{
		Gzip:   config.CompressorSettings{Level: 1},
		Brotli: config.CompressorSettings{Level: 6},
		Zstd:   config.CompressorSettings{Level: 1},
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for _, c := range codingsMatching(&conf, func(*config.CompressorSettings) bool { return true }) {
		for _, size := range []int{2700, len(text)} {
			before := heap()
			p := acquireCompressor(&request.Request{}, c.compressorPool(-1))
			for at := 0; at < size; at += rewriteChunkSize {
				if _, err := p.write(nil, text[at:min(at+rewriteChunkSize, size)]); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := p.flush(nil); err != nil {
				t.Fatal(err)
			}
			held := heap() - before
			t.Logf("%s, %d bytes: %d kB", c.name, size, held/1000)
			if held > 2_000_000 {
				t.Errorf("%s holds %d bytes for a body of %d", c.name, held, size)
			}
			runtime.KeepAlive(p)
		}
	}
}
