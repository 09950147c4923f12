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
	ssiMaxBufferBytes     = 1 << 20 // maximum bytes buffered for an SSI "block" or an `include set` response
	ssiMaxIncludes        = 64535   // maximum includes per page, including nested ones, as in nginx
	ssiEntryOverheadBytes = 128     // bytes charged to the page's size limit per variable or block, on top of its name and value
)

// ssiBranch is the current position within an "if" command.
type ssiBranch uint8

const (
	ssiOutsideIf ssiBranch = iota
	ssiInIf                // inside an "if" or "elif" branch
	ssiInElse
)

// ssiParameters lists each SSI command's parameter names. The mandatory ones come first, and requiredCount is their
// number.
var ssiParameters = map[string]struct {
	paramNames    []string
	requiredCount int
}{
	"include":  {[]string{"virtual", "file", "wait", "set", "stub"}, 0},
	"echo":     {[]string{"var", "default", "encoding"}, 1},
	"config":   {[]string{"errmsg", "timefmt"}, 0},
	"set":      {[]string{"var", "value"}, 2},
	"if":       {[]string{"expr"}, 1},
	"elif":     {[]string{"expr"}, 1},
	"block":    {[]string{"name"}, 1},
	"else":     {[]string{}, 0},
	"endif":    {[]string{}, 0},
	"endblock": {[]string{}, 0},
}

// dispatchCommand executes the parsed SSI command, unless it is inside a skipped "if" branch or a "block" definition.
func (w *ssiPageRewriter) dispatchCommand(dst []byte) ([]byte, error) {
	c := &w.command
	if c.parseErr != "" {
		return dst, ssiError(c.parseErr)
	}
	name := string(c.name)
	known := ssiParameters[name].paramNames
	required := ssiParameters[name].requiredCount
	isBranchCommand := name == "elif" || name == "else" || name == "endif"
	switch {
	case known == nil && w.outputEnabled:
		return dst, ssiErrorf(`invalid SSI command: "%s"`, name)
	case known == nil:
		return dst, nil
	case w.blockName != nil && name != "endblock":
		w.appendToBlock(c.sourceText())
		return dst, nil
	case !w.outputEnabled && w.blockName == nil && !isBranchCommand:
		return dst, nil
	case isBranchCommand && (w.ifBranch == ssiOutsideIf || (w.ifBranch == ssiInElse && name != "endif")):
		return dst, ssiErrorf(`invalid context of SSI command: "%s"`, name)
	}
	if err := c.checkParams(known, required); err != nil {
		return dst, err
	}
	switch name {
	case "include":
		return w.runInclude(dst)
	case "echo":
		return w.runEcho(dst)
	case "config":
		return dst, w.runConfigCommand()
	case "set":
		value, err := w.expandVariables(c.paramValue("value"))
		if err == nil {
			err = w.setVariable(c.paramValue("var"), value)
		}
		return dst, err
	case "if", "elif":
		return dst, w.evalIf(name)
	case "else":
		w.outputEnabled = !w.branchTaken
		w.ifBranch = ssiInElse
	case "endif":
		w.outputEnabled = true
		w.branchTaken = false
		w.ifBranch = ssiOutsideIf
	case "block":
		w.blockName = c.paramValue("name")
		w.outputEnabled = false
	case "endblock":
		return dst, w.endBlock()
	}
	return dst, nil
}

func (w *ssiPageRewriter) setVariable(name, value []byte) error {
	return w.storeWithinSizeLimit(w.sharedState.Variables, string(ascii.ToLower(name)), value)
}

// storeWithinSizeLimit stores an SSI variable or block in the map all. It returns an error if the page's total would
// exceed variable.MaxBytesPerRequest.
func (w *ssiPageRewriter) storeWithinSizeLimit(all map[string][]byte, name string, value []byte) error {
	growth := ssiEntryOverheadBytes + len(name) + len(value)
	if old, ok := all[name]; ok {
		growth = len(value) - len(old)
	}
	if w.sharedState.StoredBytes+growth > variable.MaxBytesPerRequest {
		return w.sizeLimitError()
	}
	w.sharedState.StoredBytes += growth
	all[name] = value
	return nil
}

// sizeLimitError marks the page as failed because its SSI variables use too much memory, and returns the error, which
// is logged only once.
func (w *ssiPageRewriter) sizeLimitError() error {
	if w.sharedState.EvalFailed {
		return ssiError("")
	}
	w.sharedState.EvalFailed = true
	return ssiErrorf("SSI variables exceed the limit of %d MB per request", variable.MaxBytesPerRequest>>20)
}

func (w *ssiPageRewriter) runConfigCommand() error {
	if errMsg := w.command.paramValue("errmsg"); errMsg != nil {
		w.errMsg = errMsg
	}
	if format := w.command.paramValue("timefmt"); format != nil {
		if err := w.r.SetDateFormat(string(format)); err != nil {
			return ssiErrorf(`invalid "timefmt" parameter "%s" (%v)`, format, err)
		}
	}
	return nil
}

// evalIf evaluates an "if" or "elif" command and enables output if its branch is taken.
func (w *ssiPageRewriter) evalIf(name string) error {
	if name == "if" && w.ifBranch != ssiOutsideIf {
		return ssiError(`the "if" command inside the "if" command`)
	}
	if w.branchTaken {
		w.outputEnabled = false
		return nil
	}
	isTrue, err := w.evalCondition(w.command.paramValue("expr"))
	switch {
	case w.sharedState.EvalFailed || w.r.EvalFailed(): // evaluating the condition failed, so skip all branches of this "if"
		w.outputEnabled = false
		w.branchTaken = true
		w.ifBranch = ssiInIf
		return cmp.Or(err, error(ssiError("")))
	case err == nil:
		w.outputEnabled = isTrue
		w.branchTaken = isTrue
		w.ifBranch = ssiInIf
	}
	return err
}

// appendToBlock adds text to the SSI "block" that is being defined, up to ssiMaxBufferBytes.
func (w *ssiPageRewriter) appendToBlock(text []byte) {
	if len(w.blockBody)+len(text) <= ssiMaxBufferBytes {
		w.blockBody = append(w.blockBody, text...)
	}
}

// endBlock handles the SSI "endblock" command: it saves the block's content for `include stub`. Of two blocks with the
// same name, the first wins.
func (w *ssiPageRewriter) endBlock() (err error) {
	if w.blockName == nil {
		return nil
	}
	if _, known := w.sharedState.Blocks[string(w.blockName)]; !known {
		err = w.storeWithinSizeLimit(w.sharedState.Blocks, string(w.blockName), w.blockBody)
	}
	w.blockName = nil
	w.blockBody = nil
	w.outputEnabled = true
	return err
}

// runInclude writes a subrequest's response into the page or into a variable.
func (w *ssiPageRewriter) runInclude(dst []byte) ([]byte, error) {
	c := &w.command
	target := c.paramValue("virtual")
	set := c.paramValue("set")
	stub := c.paramValue("stub")
	if err := w.checkInclude(); err != nil {
		return dst, err
	}
	if target == nil {
		target = c.paramValue("file")
	}
	path, args, err := w.resolveInclude(target)
	if err != nil {
		return dst, err
	}
	block, known := w.sharedState.Blocks[string(stub)]
	if stub != nil && !known {
		return dst, ssiErrorf(`"stub"="%s" for "include" not found`, stub)
	}
	w.sharedState.NumIncludes++
	if w.sharedState.NumIncludes > ssiMaxIncludes {
		return dst, ssiErrorf(`request reference counter overflow while processing "%s"`, path)
	}
	dst, err = writePending(w.next, dst)
	if err != nil {
		return dst, err
	}
	out := w.next
	var buffer *includeBuffer
	if set != nil || stub != nil {
		buffer = &includeBuffer{ResponseWriter: w.next, discardOnOverflow: set != nil}
		out = buffer
	}
	mark := w.r.CheckpointBeforeSubrequest()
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
		// The included response was empty or an error, so output the SSI block named by stub=, at the subrequest's nesting depth.
		inner := w.newPageRewriter(s, w.next)
		dst, err = inner.write(dst, block)
		if err == nil {
			dst, err = inner.end(dst)
		}
	case stub != nil:
		return dst, buffer.writeBuffered()
	}
	return dst, err
}

// isLocalErrorResponse reports whether a subrequest got an error or redirect that weir generated itself.
func isLocalErrorResponse(s *request.Request) bool {
	return s.Response.GeneratedLocally && s.Response.Status >= 300
}

// checkInclude rejects missing, invalid or conflicting parameters of an SSI "include" command.
func (w *ssiPageRewriter) checkInclude() error {
	c := &w.command
	virtual := c.paramValue("virtual")
	file := c.paramValue("file")
	wait := c.paramValue("wait")
	switch {
	case virtual != nil && file != nil:
		return ssiErrorf(`inclusion may be either virtual="%s" or file="%s"`, virtual, file)
	case virtual == nil && file == nil:
		return ssiError(`no parameter in "include" SSI command`)
	case c.paramValue("set") != nil && c.paramValue("stub") != nil:
		return ssiError(`"set" and "stub" cannot be used together in "include" SSI command`)
	case wait != nil && virtual == nil:
		return ssiErrorf(`"wait" cannot be used with file="%s"`, file)
	case wait != nil && !ascii.EqualFold(wait, []byte("yes")) && !ascii.EqualFold(wait, []byte("no")):
		return ssiErrorf(`invalid value "%s" in the "wait" parameter`, wait)
	}
	return nil
}

// resolveInclude returns the path and query of an include. A relative path is resolved against the page's directory.
func (w *ssiPageRewriter) resolveInclude(text []byte) (path, args []byte, err error) {
	text, err = w.expandVariables(text)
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

// includeBuffer buffers a subrequest's response until the caller decides how to use it. Above ssiMaxBufferBytes it streams
// the response instead, or discards it if discardOnOverflow is set.
type includeBuffer struct {
	request.ResponseWriter
	discardOnOverflow bool
	overflowed        bool
	buf               []byte
}

func (h *includeBuffer) Write(p []byte) error {
	if !h.overflowed && len(h.buf)+len(p) <= ssiMaxBufferBytes {
		h.buf = append(h.buf, p...)
		return nil
	}
	h.overflowed = true
	if h.discardOnOverflow {
		return nil
	}
	if err := h.writeBuffered(); err != nil {
		return err
	}
	return h.ResponseWriter.Write(p)
}

func (h *includeBuffer) writeBuffered() error {
	_, err := writePending(h.ResponseWriter, h.buf)
	h.buf = nil
	return err
}

func (h *includeBuffer) TryWrite(p []byte) (behind bool, err error) { return false, h.Write(p) }

func (h *includeBuffer) SendFile(f *os.File, offset, n int64) error { return copyFile(h, f, offset, n) }
