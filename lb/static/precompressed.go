package static

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// precompressed finds compressed variants stored next to the requested file (`gzip_static`, `brotli_static`,
// `zstd_static`).
type precompressed struct {
	opener  Opener
	kinds   []precompressedKind // the first wins if q-values are equal
	quality func(r *request.Request, coding string) int
	vary    bool
}

type precompressedKind struct {
	coding, suffix string
	always         bool // serve even if the client does not accept the coding
}

func newPrecompressed(s *config.Settings, quality func(*request.Request, string) int) precompressed {
	p := precompressed{quality: quality, vary: s.Coding.GzipVary}
	for _, k := range []struct {
		static         config.Precompressed
		coding, suffix string
	}{{s.Coding.Brotli.Static, "br", ".br"}, {s.Coding.Zstd.Static, "zstd", ".zst"}, {s.Coding.Gzip.Static, "gzip", ".gz"}} {
		if k.static != config.PrecompressedOff {
			p.kinds = append(p.kinds, precompressedKind{k.coding, k.suffix, k.static == config.PrecompressedAlways})
		}
	}
	return p
}

// openBest opens the variant with the highest q-value, or returns false if there is none.
func (p *precompressed) openBest(r *request.Request, name []byte) (best fileContent, ok bool) {
	if len(p.kinds) == 0 || r.MethodID == request.MethodPost {
		return best, false
	}
	bestQ := 0
	for _, k := range p.kinds {
		q := 1
		if !k.always {
			q = p.quality(r, k.coding)
		}
		if q <= bestQ && (k.always || !p.vary) {
			continue
		}
		file, found := p.openFile(r, append(name[:len(name):len(name)], k.suffix...))
		if !found {
			continue
		}
		if !k.always {
			r.Response.VaryEncoding = p.vary
		}
		if q <= bestQ {
			_ = file.Close() // never read
			continue
		}
		if ok {
			_ = best.Close() // never read
		}
		file.coding = k.coding
		best, bestQ, ok = file, q, true
	}
	return best, ok
}

// openFile opens a precompressed file if it exists.
func (p *precompressed) openFile(r *request.Request, name []byte) (fileContent, bool) {
	file, err := p.opener.open(r, name)
	if err != nil {
		if !isNotFound(err) {
			r.LogError(errorlog.Crit, p.opener.syscallName("open()")+" "+quoted(name)+" failed ("+errno.Text(err)+")")
		}
		return fileContent{}, false
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		_ = file.Close() // never read
		return fileContent{}, false
	}
	return fileContent{File: file, info: info}, true
}
