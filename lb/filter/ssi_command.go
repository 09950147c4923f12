package filter

import (
	"bytes"
	"cmp"
	"os"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

const (
	ssiBufferLimit  = 1 << 20 // maximum bytes in a block or an `include set` response
	ssiIncludeLimit = 64535   // maximum includes per page, including nested ones, as in nginx
	ssiEntrySize    = 128     // overhead counted per variable or block
)

// ssiBranch is the current position within an "if" command.
type ssiBranch uint8

const (
	ssiOutsideIf ssiBranch = iota
	ssiInIf                // or in elif
	ssiInElse
)

// ssiParameters returns a command's parameter names, of which the first required are mandatory. known is nil for an
// unknown command.
func ssiParameters(command string) (known []string, required int) {
	switch command {
	case "include":
		return []string{"virtual", "file", "wait", "set", "stub"}, 0
	case "echo":
		return []string{"var", "default", "encoding"}, 1
	case "config":
		return []string{"errmsg", "timefmt"}, 0
	case "set":
		return []string{"var", "value"}, 2
	case "if", "elif":
		return []string{"expr"}, 1
	case "block":
		return []string{"name"}, 1
	case "else", "endif", "endblock":
		return []string{}, 0
	}
	return nil, 0
}

// dispatch executes the command, unless it is in a skipped branch or a block.
func (w *ssiPage) dispatch(dst []byte) ([]byte, error) {
	c := &w.command
	if c.parseErr != "" {
		return dst, ssiError(c.parseErr)
	}
	name := string(c.name)
	known, required := ssiParameters(name)
	isBranchCommand := name == "elif" || name == "else" || name == "endif"
	switch {
	case known == nil && w.outputEnabled:
		return dst, ssiErrorf(`invalid SSI command: "%s"`, name)
	case known == nil:
		return dst, nil
	case w.blockName != nil && name != "endblock":
		w.appendToBlock(c.source())
		return dst, nil
	case !w.outputEnabled && w.blockName == nil && !isBranchCommand:
		return dst, nil
	case isBranchCommand && (w.branch == ssiOutsideIf || w.branch == ssiInElse && name != "endif"):
		return dst, ssiErrorf(`invalid context of SSI command: "%s"`, name)
	}
	if err := c.checkParams(known, required); err != nil {
		return dst, err
	}
	switch name {
	case "include":
		return w.include(dst)
	case "echo":
		return w.echo(dst)
	case "config":
		return dst, w.configure()
	case "set":
		value, err := w.expand(c.value("value"))
		if err == nil {
			err = w.setVariable(c.value("var"), value)
		}
		return dst, err
	case "if", "elif":
		return dst, w.evalIf(name)
	case "else":
		w.outputEnabled, w.branch = !w.branchTaken, ssiInElse
	case "endif":
		w.outputEnabled, w.branchTaken, w.branch = true, false, ssiOutsideIf
	case "block":
		w.blockName, w.outputEnabled = c.value("name"), false
	case "endblock":
		return dst, w.endBlock()
	}
	return dst, nil
}

// setVariable sets a page variable.
func (w *ssiPage) setVariable(name, value []byte) error {
	return w.store(w.shared.Variables, string(ascii.ToLower(name)), value)
}

// store puts a value into the page's variables or blocks, if their total size stays within the limit.
func (w *ssiPage) store(all map[string][]byte, name string, value []byte) error {
	growth := ssiEntrySize + len(name) + len(value)
	if old, ok := all[name]; ok {
		growth = len(value) - len(old)
	}
	if w.shared.Size+growth > variable.MaxSize {
		return w.sizeLimitError()
	}
	w.shared.Size += growth
	all[name] = value
	return nil
}

// sizeLimitError marks the page as failed and returns the error, which is logged only once.
func (w *ssiPage) sizeLimitError() error {
	if w.shared.Failed {
		return ssiError("")
	}
	w.shared.Failed = true
	return ssiErrorf("SSI variables exceed the limit of %d MB per request", variable.MaxSize>>20)
}

func (w *ssiPage) configure() error {
	if errMsg := w.command.value("errmsg"); errMsg != nil {
		w.errMsg = errMsg
	}
	if format := w.command.value("timefmt"); format != nil {
		if err := w.r.SetDateFormat(string(format)); err != nil {
			return ssiErrorf(`invalid "timefmt" parameter "%s" (%v)`, format, err)
		}
	}
	return nil
}

// evalIf evaluates an "if" or "elif" command and enables output if its branch is taken.
func (w *ssiPage) evalIf(name string) error {
	if name == "if" && w.branch != ssiOutsideIf {
		return ssiError(`the "if" command inside the "if" command`)
	}
	if w.branchTaken {
		w.outputEnabled = false
		return nil
	}
	isTrue, err := w.evalCondition(w.command.value("expr"))
	switch {
	case w.shared.Failed || w.r.Failed(): // the result is unreliable, so skip all branches
		w.outputEnabled, w.branchTaken, w.branch = false, true, ssiInIf
		return cmp.Or(err, error(ssiError("")))
	case err == nil:
		w.outputEnabled, w.branchTaken, w.branch = isTrue, isTrue, ssiInIf
	}
	return err
}

// appendToBlock adds text to the current block, up to ssiBufferLimit.
func (w *ssiPage) appendToBlock(text []byte) {
	if len(w.blockBody)+len(text) <= ssiBufferLimit {
		w.blockBody = append(w.blockBody, text...)
	}
}

// endBlock registers the block for `include stub`. Of two blocks with the same name, the first wins.
func (w *ssiPage) endBlock() (err error) {
	if w.blockName == nil {
		return nil
	}
	if _, known := w.shared.Blocks[string(w.blockName)]; !known {
		err = w.store(w.shared.Blocks, string(w.blockName), w.blockBody)
	}
	w.blockName, w.blockBody, w.outputEnabled = nil, nil, true
	return err
}

// include writes a subrequest's response into the page or into a variable.
func (w *ssiPage) include(dst []byte) ([]byte, error) {
	c := &w.command
	target, set, stub := c.value("virtual"), c.value("set"), c.value("stub")
	if err := w.checkInclude(); err != nil {
		return dst, err
	}
	if target == nil {
		target = c.value("file")
	}
	path, args, err := w.resolveInclude(target)
	if err != nil {
		return dst, err
	}
	block, known := w.shared.Blocks[string(stub)]
	if stub != nil && !known {
		return dst, ssiErrorf(`"stub"="%s" for "include" not found`, stub)
	}
	if w.shared.Includes++; w.shared.Includes > ssiIncludeLimit {
		return dst, ssiErrorf(`request reference counter overflow while processing "%s"`, path)
	}
	if dst, err = writePending(w.next, dst); err != nil {
		return dst, err
	}
	out := w.next
	var buffer *includeBuffer
	if set != nil || stub != nil {
		buffer = &includeBuffer{ResponseWriter: w.next, captureOnly: set != nil}
		out = buffer
	}
	mark := w.r.MarkSubrequest()
	s := w.r.Subrequest(path, args, out)
	if s == nil {
		return dst, ssiError("")
	}
	defer w.r.ReleaseSubrequest(s, mark)
	switch {
	case s.Response.Aborted && !s.Response.HeadersSent:
		return dst, request.ErrClientClosed
	case set != nil:
		if buffer.overflowed {
			return dst, ssiErrorf(`too big subrequest response: "%s"`, path)
		}
		if isLocalErrorResponse(s) {
			buffer.buf = nil
		}
		err = w.setVariable(set, buffer.buf)
	case stub != nil && !buffer.overflowed && (len(buffer.buf) == 0 || isLocalErrorResponse(s)):
		inner := w.newPage(s, w.next) // at the subrequest's nesting depth
		if dst, err = inner.write(dst, block); err == nil {
			dst, err = inner.end(dst)
		}
	case stub != nil:
		return dst, buffer.writeBuffered()
	}
	return dst, err
}

// isLocalErrorResponse reports whether a subrequest got an error or redirect that weir generated itself.
func isLocalErrorResponse(s *request.Request) bool {
	return s.Response.Local && s.Response.Status >= 300
}

// checkInclude rejects conflicting parameters.
func (w *ssiPage) checkInclude() error {
	c := &w.command
	virtual, file, wait := c.value("virtual"), c.value("file"), c.value("wait")
	switch {
	case virtual != nil && file != nil:
		return ssiErrorf(`inclusion may be either virtual="%s" or file="%s"`, virtual, file)
	case virtual == nil && file == nil:
		return ssiError(`no parameter in "include" SSI command`)
	case c.value("set") != nil && c.value("stub") != nil:
		return ssiError(`"set" and "stub" cannot be used together in "include" SSI command`)
	case wait != nil && virtual == nil:
		return ssiErrorf(`"wait" cannot be used with file="%s"`, file)
	case wait != nil && !ascii.EqualFold(wait, []byte("yes")) && !ascii.EqualFold(wait, []byte("no")):
		return ssiErrorf(`invalid value "%s" in the "wait" parameter`, wait)
	}
	return nil
}

// resolveInclude returns the path and query of an include. A relative path is resolved against the page's directory.
func (w *ssiPage) resolveInclude(text []byte) (path, args []byte, err error) {
	text, err = w.expand(text)
	if err != nil {
		return nil, nil, err
	}
	if len(text) > 0 && text[0] != '/' {
		text = append(bytes.Clone(w.r.Path[:bytes.LastIndexByte(w.r.Path, '/')+1]), text...)
	}
	raw, args, _ := bytes.Cut(text, []byte("?"))
	path, safe := http1.DecodeRedirectPath(nil, raw)
	if !safe {
		return nil, nil, ssiErrorf(`unsafe URI "%s" was detected`, text)
	}
	return path, args, nil
}

// includeBuffer buffers a subrequest's response until the caller decides how to use it. Above ssiBufferLimit it streams
// the response instead, or discards it if captureOnly is set.
type includeBuffer struct {
	request.ResponseWriter
	captureOnly bool
	overflowed  bool
	buf         []byte
}

// Write implements request.ResponseWriter.
func (h *includeBuffer) Write(p []byte) error {
	if !h.overflowed && len(h.buf)+len(p) <= ssiBufferLimit {
		h.buf = append(h.buf, p...)
		return nil
	}
	h.overflowed = true
	if h.captureOnly {
		return nil
	}
	if err := h.writeBuffered(); err != nil {
		return err
	}
	return h.ResponseWriter.Write(p)
}

func (h *includeBuffer) writeBuffered() error {
	buf := h.buf
	if h.buf = nil; len(buf) == 0 {
		return nil
	}
	return h.ResponseWriter.Write(buf)
}

// TryWrite implements request.ResponseWriter.
func (h *includeBuffer) TryWrite(p []byte) (behind bool, err error) { return false, h.Write(p) }

// SendFile implements request.ResponseWriter.
func (h *includeBuffer) SendFile(f *os.File, offset, n int64) error {
	buf := fileBuffers.Get().(*[16 << 10]byte)
	defer fileBuffers.Put(buf)
	return request.CopyFile(h, f, offset, n, buf[:])
}
