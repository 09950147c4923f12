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

// ssi is the filter of `ssi`, which carries out the commands in pages: ssi_parse.go reads them, ssi_command.go does what
// they say, and ssi_value.go puts in the values of variables.
type ssi struct {
	*config.SSISettings
	table *variable.Table
}

func includeParts(conf *config.Location, table *variable.Table) (Filter, error) {
	s := &ssi{&conf.SSI, table}
	if !s.On {
		return Filter{}, nil
	}
	return Filter{Subrequests: true, Rewrites: s.rewrites, Head: s.head, Body: s.body}, nil
}

func (s *ssi) rewrites(r *request.Request) bool {
	kind, _ := cutCharset(contentType(&r.Reply))
	return r.Reply.Length != 0 && s.Types.Has(kind) && !isEncoded(&r.Reply)
}

func (s *ssi) head(r *request.Request) {
	rewriteDated(r, s.LastModified)
	r.Reply.Serial = true
}

func (s *ssi) body(r *request.Request, next request.Out) request.Out {
	return rewrite(r, next, s.page(r, next))
}

// page returns what carries out the commands in a body that belongs to r.
func (s *ssi) page(r *request.Request, next request.Out) *ssiPage {
	return &ssiPage{ssi: s, r: r, next: next, shared: r.SharedPage(), sends: true,
		fault: []byte("[an error occurred while processing the directive]")}
}

const ssiOpening = "<!--#"

// ssiPage is a body whose commands are carried out where they stand.
type ssiPage struct {
	*ssi
	r      *request.Request
	next   request.Out
	shared *request.Page

	opened  int  // how much of an opening came last
	reading bool // a command
	command ssiCommand

	sends    bool // text goes to the client
	branch   ssiBranch
	chosen   bool   // a branch of the condition was sent
	block    []byte // the name of the one that text is kept for; nil: none
	kept     []byte
	encoding ssiEncoding
	fault    []byte // what is sent in the place of a command with a fault
}

// write implements rewriter.
func (w *ssiPage) write(dst, p []byte) ([]byte, error) {
	for len(p) > 0 {
		if !w.reading {
			dst, p = w.text(dst, p)
			continue
		}
		end := w.command.read(p[0])
		p = p[1:]
		if !end {
			continue
		}
		w.reading = false
		var err error
		if dst, err = w.carryOut(dst); err != nil {
			return dst, err
		}
		if len(dst) > rewrittenKept { // a short command can echo a long value
			if dst, err = handOn(w.next, dst); err != nil {
				return dst, err
			}
		}
	}
	return dst, nil
}

// flush implements rewriter.
func (w *ssiPage) flush(dst []byte) ([]byte, error) { return dst, nil }

// end implements rewriter. A command that does not end is lost.
func (w *ssiPage) end(dst []byte) ([]byte, error) {
	dst = w.put(dst, []byte(ssiOpening[:w.opened]))
	w.opened = 0
	return dst, nil
}

// text passes p on up to the next command.
func (w *ssiPage) text(dst, p []byte) (written, rest []byte) {
	for len(p) > 0 {
		switch {
		case w.opened == 0:
			i := bytes.IndexByte(p, ssiOpening[0])
			if i < 0 {
				return w.put(dst, p), nil
			}
			dst, p, w.opened = w.put(dst, p[:i]), p[i+1:], 1
		case p[0] != ssiOpening[w.opened]:
			dst = w.put(dst, []byte(ssiOpening[:w.opened]))
			w.opened = 0
		default:
			p = p[1:]
			if w.opened++; w.opened == len(ssiOpening) {
				w.opened, w.reading = 0, true
				w.command = ssiCommand{valueLimit: int(w.ValueLength)}
				return dst, p
			}
		}
	}
	return dst, nil
}

// put passes text on, or keeps it for a block.
func (w *ssiPage) put(dst, text []byte) []byte {
	if w.block != nil {
		w.keep(text)
	} else if w.sends {
		dst = append(dst, text...)
	}
	return dst
}

// ssiFault is why a command is not carried out; empty: that has been logged.
type ssiFault string

// Error implements error.
func (f ssiFault) Error() string { return string(f) }

func ssiFaultf(format string, args ...any) error { return ssiFault(fmt.Sprintf(format, args...)) }

// carryOut does what the command says that was read.
func (w *ssiPage) carryOut(dst []byte) ([]byte, error) {
	dst, err := w.do(dst)
	if w.r.Failed() { // the response has begun, so only this command can fail
		w.r.Budget().ClearFailure()
		w.shared.Failed = true
		err = cmp.Or(err, error(ssiFault("")))
	}
	fault, ok := errors.AsType[ssiFault](err)
	if !ok {
		return dst, err
	}
	if fault != "" {
		w.r.LogError(errorlog.Error, string(fault))
	}
	if !w.SilentErrors {
		dst = append(dst, w.fault...)
	}
	return dst, nil
}
