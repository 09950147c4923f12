package filter

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// ssiFilter implements server side includes (the ssi directive). ssi_parse.go parses commands, ssi_command.go executes
// them, and ssi_value.go expands variables.
type ssiFilter struct {
	*config.SSISettings
	table *variable.Table
}

func newSSIFilter(conf *config.Location, table *variable.Table) (Filter, error) {
	s := &ssiFilter{&conf.SSI, table}
	if !s.On {
		return Filter{}, nil
	}
	return Filter{Subrequests: true, Rewrites: s.rewrites, Header: s.filterHeader, Body: s.filterBody}, nil
}

func (s *ssiFilter) rewrites(r *request.Request) bool {
	mediaType, _ := cutCharset(contentType(&r.Response))
	return r.Response.Length != 0 && s.Types.Has(mediaType) && !isEncoded(&r.Response)
}

func (s *ssiFilter) filterHeader(r *request.Request) {
	markDynamic(r, s.LastModified)
	r.Response.SyncWrites = true
}

func (s *ssiFilter) filterBody(r *request.Request, next request.ResponseWriter) request.ResponseWriter {
	return newRewriteOut(r, next, s.newPage(r, next))
}

// newPage returns the rewriter that executes the SSI commands in r's body.
func (s *ssiFilter) newPage(r *request.Request, next request.ResponseWriter) *ssiPage {
	return &ssiPage{ssiFilter: s, r: r, next: next, shared: r.SharedSSIState(), outputEnabled: true,
		errMsg: []byte("[an error occurred while processing the directive]")}
}

const ssiPrefix = "<!--#"

// ssiPage is the rewriter that executes the SSI commands in one body.
type ssiPage struct {
	*ssiFilter
	r      *request.Request
	next   request.ResponseWriter
	shared *request.SSIState

	prefixMatched int // bytes of ssiPrefix matched so far
	inCommand     bool
	command       ssiCommand

	outputEnabled bool // text is sent to the client
	branch        ssiBranch
	branchTaken   bool   // a branch of the current "if" was taken
	blockName     []byte // name of the block being recorded, or nil
	blockBody     []byte
	encoding      ssiEncoding
	errMsg        []byte // sent in place of a failed command
}

// write implements rewriter.
func (w *ssiPage) write(dst, p []byte) ([]byte, error) {
	for len(p) > 0 {
		if !w.inCommand {
			dst, p = w.copyText(dst, p)
			continue
		}
		end := w.command.parseByte(p[0])
		p = p[1:]
		if !end {
			continue
		}
		w.inCommand = false
		var err error
		if dst, err = w.runCommand(dst); err != nil {
			return dst, err
		}
		if len(dst) > maxPooledBuffer { // a short command can echo a long value
			if dst, err = writePending(w.next, dst); err != nil {
				return dst, err
			}
		}
	}
	return dst, nil
}

// flush implements rewriter.
func (w *ssiPage) flush(dst []byte) ([]byte, error) { return dst, nil }

// end implements rewriter. An unterminated command is dropped.
func (w *ssiPage) end(dst []byte) ([]byte, error) {
	dst = w.emit(dst, []byte(ssiPrefix[:w.prefixMatched]))
	w.prefixMatched = 0
	return dst, nil
}

// copyText emits p up to the next command.
func (w *ssiPage) copyText(dst, p []byte) (written, rest []byte) {
	for len(p) > 0 {
		switch {
		case w.prefixMatched == 0:
			i := bytes.IndexByte(p, ssiPrefix[0])
			if i < 0 {
				return w.emit(dst, p), nil
			}
			dst, p, w.prefixMatched = w.emit(dst, p[:i]), p[i+1:], 1
		case p[0] != ssiPrefix[w.prefixMatched]:
			dst = w.emit(dst, []byte(ssiPrefix[:w.prefixMatched]))
			w.prefixMatched = 0
		default:
			p = p[1:]
			if w.prefixMatched++; w.prefixMatched == len(ssiPrefix) {
				w.prefixMatched, w.inCommand = 0, true
				w.command = ssiCommand{valueLimit: int(w.ValueLength)}
				return dst, p
			}
		}
	}
	return dst, nil
}

// emit appends text to the output, or to the block being recorded.
func (w *ssiPage) emit(dst, text []byte) []byte {
	if w.blockName != nil {
		w.appendToBlock(text)
	} else if w.outputEnabled {
		dst = append(dst, text...)
	}
	return dst
}

// ssiError is the reason that a command failed. It is empty if already logged.
type ssiError string

// Error implements error.
func (f ssiError) Error() string { return string(f) }

func ssiErrorf(format string, args ...any) error { return ssiError(fmt.Sprintf(format, args...)) }

// runCommand executes the parsed command and reports SSI errors in the log and the page.
func (w *ssiPage) runCommand(dst []byte) ([]byte, error) {
	dst, err := w.dispatch(dst)
	if w.r.Failed() { // the response has begun, so only this command can fail
		w.r.Budget().ClearFailure()
		w.shared.Failed = true
		err = cmp.Or(err, error(ssiError("")))
	}
	ssiErr, ok := errors.AsType[ssiError](err)
	if !ok {
		return dst, err
	}
	if ssiErr != "" {
		w.r.LogError(errorlog.Error, string(ssiErr))
	}
	if !w.SilentErrors {
		dst = append(dst, w.errMsg...)
	}
	return dst, nil
}
