package static

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// packed finds files that lie compressed beside the ones asked for (`gzip_static`,
// `brotli_static`, `zstd_static`).
type packed struct {
	opener Opener
	kinds  []packedKind // of equal ones the client gets the first
	wants  func(r *request.Request, coding string) int
	vary   bool
}

type packedKind struct {
	coding, suffix string
	always         bool // whether the client accepts the coding or not
}

func newPacked(s *config.Settings, wants func(*request.Request, string) int) packed {
	p := packed{wants: wants, vary: s.Coding.GzipVary}
	for _, k := range []struct {
		static         config.PackedFiles
		coding, suffix string
	}{{s.Coding.Brotli.Static, "br", ".br"}, {s.Coding.Zstd.Static, "zstd", ".zst"}, {s.Coding.Gzip.Static, "gzip", ".gz"}} {
		if k.static != config.PackedOff {
			p.kinds = append(p.kinds, packedKind{k.coding, k.suffix, k.static == config.PackedAlways})
		}
	}
	return p
}

// open opens the file that the client wants most; false where there is none.
func (p *packed) open(r *request.Request, name []byte) (best opened, ok bool) {
	if len(p.kinds) == 0 || r.Verb == request.VerbPost {
		return best, false
	}
	most := 0
	for _, k := range p.kinds {
		wanted := 1
		if !k.always {
			wanted = p.wants(r, k.coding)
		}
		if wanted <= most && (k.always || !p.vary) {
			continue
		}
		file, found := p.find(r, append(name[:len(name):len(name)], k.suffix...))
		if !found {
			continue
		}
		if !k.always {
			r.Reply.Varies = p.vary
		}
		if wanted <= most {
			_ = file.Close() // it was not read
			continue
		}
		if ok {
			_ = best.Close() // it was not read
		}
		file.coding = k.coding
		best, most, ok = file, wanted, true
	}
	return best, ok
}

// find opens a compressed file, if there is one.
func (p *packed) find(r *request.Request, name []byte) (opened, bool) {
	file, err := p.opener.open(r, name)
	if err != nil {
		if !isMissing(err) {
			r.LogError(errorlog.Crit, p.opener.call("open()")+" "+quoted(name)+" failed ("+errno.Text(err)+")")
		}
		return opened{}, false
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		_ = file.Close() // it was not read
		return opened{}, false
	}
	return opened{File: file, info: info}, true
}
