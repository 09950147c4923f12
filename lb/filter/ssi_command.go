package filter

import (
	"bytes"
	"cmp"
	"os"

	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

const (
	ssiKeptLimit  = 1 << 20 // bytes of a block, or of what `include set` takes
	ssiPartsLimit = 64535   // that a page may include with its parts, as in nginx
	ssiEntrySize  = 128     // what a variable or block counts for besides its name and value
)

// ssiBranch is the part of a condition that a page is in.
type ssiBranch uint8

const (
	ssiOutside ssiBranch = iota
	ssiInIf              // or in elif
	ssiInElse
)

// ssiParameters returns the parameters that a command knows, and how many of them must be there; nil: it is none.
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

// do carries the command out, if it stands where text is sent.
func (w *ssiPage) do(dst []byte) ([]byte, error) {
	c := &w.command
	if c.fault != "" {
		return dst, ssiFault(c.fault)
	}
	name := string(c.name)
	known, required := ssiParameters(name)
	branches := name == "elif" || name == "else" || name == "endif"
	switch {
	case known == nil && w.sends:
		return dst, ssiFaultf(`invalid SSI command: "%s"`, name)
	case known == nil:
		return dst, nil
	case w.block != nil && name != "endblock":
		w.keep(c.text())
		return dst, nil
	case !w.sends && w.block == nil && !branches:
		return dst, nil
	case branches && (w.branch == ssiOutside || w.branch == ssiInElse && name != "endif"):
		return dst, ssiFaultf(`invalid context of SSI command: "%s"`, name)
	}
	if err := c.check(known, required); err != nil {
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
		value, err := w.evaluate(c.value("value"))
		if err == nil {
			err = w.set(c.value("var"), value)
		}
		return dst, err
	case "if", "elif":
		return dst, w.choose(name)
	case "else":
		w.sends, w.branch = !w.chosen, ssiInElse
	case "endif":
		w.sends, w.chosen, w.branch = true, false, ssiOutside
	case "block":
		w.block, w.sends = c.value("name"), false
	case "endblock":
		return dst, w.endBlock()
	}
	return dst, nil
}

// set gives a variable of the page its value.
func (w *ssiPage) set(name, value []byte) error {
	return w.store(w.shared.Variables, string(ascii.ToLower(name)), value)
}

// store puts a value into the page's variables or blocks, if their total size stays within the limit.
func (w *ssiPage) store(all map[string][]byte, name string, value []byte) error {
	growth := ssiEntrySize + len(name) + len(value)
	if old, ok := all[name]; ok {
		growth = len(value) - len(old)
	}
	if w.shared.Size+growth > variable.MaxSize {
		return w.tooLarge()
	}
	w.shared.Size += growth
	all[name] = value
	return nil
}

// tooLarge marks the page as failed and returns the error, which is logged only once.
func (w *ssiPage) tooLarge() error {
	if w.shared.Failed {
		return ssiFault("")
	}
	w.shared.Failed = true
	return ssiFaultf("SSI variables exceed the limit of %d MB per request", variable.MaxSize>>20)
}

func (w *ssiPage) configure() error {
	if fault := w.command.value("errmsg"); fault != nil {
		w.fault = fault
	}
	if format := w.command.value("timefmt"); format != nil {
		if err := w.r.SetDateFormat(string(format)); err != nil {
			return ssiFaultf(`invalid "timefmt" parameter "%s" (%v)`, format, err)
		}
	}
	return nil
}

// choose decides whether the text up to the next branch of a condition is sent.
func (w *ssiPage) choose(name string) error {
	if name == "if" && w.branch != ssiOutside {
		return ssiFault(`the "if" command inside the "if" command`)
	}
	if w.chosen {
		w.sends = false
		return nil
	}
	holds, err := w.holds(w.command.value("expr"))
	switch {
	case w.shared.Failed || w.r.Failed(): // any branch may be the wrong one
		w.sends, w.chosen, w.branch = false, true, ssiInIf
		return cmp.Or(err, error(ssiFault("")))
	case err == nil:
		w.sends, w.chosen, w.branch = holds, holds, ssiInIf
	}
	return err
}

// keep adds text to a block.
func (w *ssiPage) keep(text []byte) {
	if len(w.kept)+len(text) <= ssiKeptLimit {
		w.kept = append(w.kept, text...)
	}
}

// endBlock makes a block known to `include stub`; of two with one name the first counts.
func (w *ssiPage) endBlock() (err error) {
	if w.block == nil {
		return nil
	}
	if _, known := w.shared.Blocks[string(w.block)]; !known {
		err = w.store(w.shared.Blocks, string(w.block), w.kept)
	}
	w.block, w.kept, w.sends = nil, nil, true
	return err
}

// include puts the reply to a subrequest into the page, or into a variable.
func (w *ssiPage) include(dst []byte) ([]byte, error) {
	c := &w.command
	target, set, stub := c.value("virtual"), c.value("set"), c.value("stub")
	if err := w.checkInclude(); err != nil {
		return dst, err
	}
	if target == nil {
		target = c.value("file")
	}
	path, args, err := w.target(target)
	if err != nil {
		return dst, err
	}
	block, known := w.shared.Blocks[string(stub)]
	if stub != nil && !known {
		return dst, ssiFaultf(`"stub"="%s" for "include" not found`, stub)
	}
	if w.shared.Parts++; w.shared.Parts > ssiPartsLimit {
		return dst, ssiFaultf(`request reference counter overflow while processing "%s"`, path)
	}
	if dst, err = handOn(w.next, dst); err != nil {
		return dst, err
	}
	out := w.next
	var part *heldPart
	if set != nil || stub != nil {
		part = &heldPart{Out: w.next, whole: set != nil}
		out = part
	}
	mark := w.r.MarkSubrequest()
	s := w.r.Subrequest(path, args, out)
	if s == nil {
		return dst, ssiFault("")
	}
	defer w.r.ReleaseSubrequest(s, mark)
	switch {
	case s.Reply.Broken && !s.Reply.HeadSent:
		return dst, request.ErrLeft
	case set != nil:
		if part.long {
			return dst, ssiFaultf(`too big subrequest response: "%s"`, path)
		}
		if failed(s) {
			part.held = nil
		}
		err = w.set(set, part.held)
	case stub != nil && !part.long && (len(part.held) == 0 || failed(s)):
		inner := w.page(s, w.next) // one deeper, as the part would be
		if dst, err = inner.write(dst, block); err == nil {
			dst, err = inner.end(dst)
		}
	case stub != nil:
		return dst, part.release()
	}
	return dst, err
}

// failed tells whether the reply to a subrequest is but weir's word that there is none.
func failed(s *request.Request) bool { return s.Reply.Local && s.Reply.Status >= 300 }

// checkInclude refuses parameters that contradict each other.
func (w *ssiPage) checkInclude() error {
	c := &w.command
	virtual, file, wait := c.value("virtual"), c.value("file"), c.value("wait")
	switch {
	case virtual != nil && file != nil:
		return ssiFaultf(`inclusion may be either virtual="%s" or file="%s"`, virtual, file)
	case virtual == nil && file == nil:
		return ssiFault(`no parameter in "include" SSI command`)
	case c.value("set") != nil && c.value("stub") != nil:
		return ssiFault(`"set" and "stub" cannot be used together in "include" SSI command`)
	case wait != nil && virtual == nil:
		return ssiFaultf(`"wait" cannot be used with file="%s"`, file)
	case wait != nil && !ascii.EqualFold(wait, []byte("yes")) && !ascii.EqualFold(wait, []byte("no")):
		return ssiFaultf(`invalid value "%s" in the "wait" parameter`, wait)
	}
	return nil
}

// target returns where a part is: beside the page, unless it says otherwise.
func (w *ssiPage) target(text []byte) (path, args []byte, err error) {
	text, err = w.evaluate(text)
	if err != nil {
		return nil, nil, err
	}
	if len(text) > 0 && text[0] != '/' {
		text = append(bytes.Clone(w.r.Path[:bytes.LastIndexByte(w.r.Path, '/')+1]), text...)
	}
	raw, args, _ := bytes.Cut(text, []byte("?"))
	path, safe := http1.DecodeRedirect(nil, raw)
	if !safe {
		return nil, nil, ssiFaultf(`unsafe URI "%s" was detected`, text)
	}
	return path, args, nil
}

// heldPart holds back what a subrequest answers until it is known what becomes of it, or until it is long. What is
// wanted whole is then lost.
type heldPart struct {
	request.Out
	whole bool
	long  bool
	held  []byte
}

// Write implements request.Out.
func (h *heldPart) Write(p []byte) error {
	if !h.long && len(h.held)+len(p) <= ssiKeptLimit {
		h.held = append(h.held, p...)
		return nil
	}
	h.long = true
	if h.whole {
		return nil
	}
	if err := h.release(); err != nil {
		return err
	}
	return h.Out.Write(p)
}

// release sends what is held.
func (h *heldPart) release() error {
	held := h.held
	if h.held = nil; len(held) == 0 {
		return nil
	}
	return h.Out.Write(held)
}

// Offer implements request.Out.
func (h *heldPart) Offer(p []byte) (behind bool, err error) { return false, h.Write(p) }

// SendFile implements request.Out.
func (h *heldPart) SendFile(f *os.File, offset, n int64) error {
	buf := fileBuffers.Get().(*[16 << 10]byte)
	defer fileBuffers.Put(buf)
	return request.CopyFile(h, f, offset, n, buf[:])
}
