package static

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// precompressedFinder finds compressed variants stored next to the requested file (`gzip_static`, `brotli_static`,
// `zstd_static`).
type precompressedFinder struct {
	opener         FileOpener
	formats        []precompressedFormat // in order of preference, which breaks ties between q-values
	encodingQValue func(r *request.Request, coding string) int
	gzipVary       bool
}

type precompressedFormat struct {
	coding, suffix        string
	ignoresAcceptEncoding bool // serve even if the client does not accept the coding
}

func newPrecompressedFinder(s *config.Settings, quality func(*request.Request, string) int) precompressedFinder {
	p := precompressedFinder{encodingQValue: quality, gzipVary: s.Coding.GzipVary}
	for _, k := range []struct {
		static         config.PrecompressedMode
		coding, suffix string
	}{{s.Coding.Brotli.Static, "br", ".br"}, {s.Coding.Zstd.Static, "zstd", ".zst"}, {s.Coding.Gzip.Static, "gzip", ".gz"}} {
		if k.static != config.PrecompressedOff {
			p.formats = append(p.formats, precompressedFormat{k.coding, k.suffix, k.static == config.PrecompressedAlways})
		}
	}
	return p
}

// openPreferredEncoding opens the variant with the highest q-value, or returns false if there is none.
func (p *precompressedFinder) openPreferredEncoding(r *request.Request, name []byte) (best fileContent, ok bool) {
	if len(p.formats) == 0 || r.MethodID == request.MethodPost {
		return best, false
	}
	bestQ := 0
	for _, k := range p.formats {
		q := 1
		if !k.ignoresAcceptEncoding {
			q = p.encodingQValue(r, k.coding)
		}
		if q <= bestQ && (k.ignoresAcceptEncoding || !p.gzipVary) {
			continue
		}
		arena := r.Arena()
		file, found := p.openFile(r, arena.CommitScratch(append(append(arena.Scratch(), name...), k.suffix...)))
		if !found {
			continue
		}
		if !k.ignoresAcceptEncoding {
			r.Response.VaryAcceptEncoding = p.gzipVary
		}
		if q <= bestQ {
			file.close()
			continue
		}
		if ok {
			best.close()
		}
		file.contentEncoding = k.coding
		best = file
		bestQ = q
		ok = true
	}
	return best, ok
}

func (p *precompressedFinder) openFile(r *request.Request, name []byte) (fileContent, bool) {
	file, err := p.opener.open(r, name)
	if err != nil {
		if !isNotFound(err) {
			r.LogError(errorlog.Crit, p.opener.syscallNameForLog("open()")+" "+quoted(name)+" failed ("+errno.Text(err)+")")
		}
		return fileContent{}, false
	}
	if !file.mode.IsRegular() {
		file.close()
		return fileContent{}, false
	}
	return fileContent{openFile: file}, true
}
