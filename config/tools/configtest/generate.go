package configtest

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/dryrun"
)

// formatTest returns the text of a test that expects the logged status, or "".
func (p *Replay) formatTest(t *trial) string {
	if t.verdict == different {
		return p.formatDifference(t)
	}
	r := t.request
	status := unconditionalStatus(t.entry.Status)
	if t.verdict == proxied {
		r.Reply.Status = status
	} else {
		status = t.result.Status
	}
	if r.Reply.Status == http.StatusSwitchingProtocols {
		r.Header = withHeader(withHeader(r.Header, "Upgrade", "websocket"), "Connection", "Upgrade")
		r.Reply.Header = []string{"Upgrade: websocket", "Connection: Upgrade"}
	}
	result := p.replaceFiles(&r)
	if result == nil || result.Status != status {
		return ""
	}
	if status == http.StatusNotFound && result.Backend == nil {
		p.assumeRequestedFile(&r, result, t.entry.fileName())
	}
	o := p.newObserver(result)
	o.observe(result)
	return p.formatPassingTest(&r, o.lines)
}

// formatDifference returns a test that fails until weir answers as logged. It reads this machine's files, since one may be the cause.
func (p *Replay) formatDifference(t *trial) string {
	r := t.request
	status := unconditionalStatus(t.entry.Status)
	mayBeFromBackend := status > http.StatusOK && status < 600 && status != statusNoResponse && t.entry.Responder != byServer
	if mayBeFromBackend && (t.entry.Responder == byBackend || !isRefusal(status)) {
		r.Reply.Status = status
	}
	lines := append(requestLines(&r), fmt.Sprintf("status %d  # as logged; weir has answered with %d", status, t.result.Status))
	switch {
	case !hasOtherResponder(t.result, t.entry):
	case t.entry.Responder == byBackend:
		lines = append(lines, "backend method ~ .  # as logged")
	default:
		lines = append(lines, "no backend  # as logged")
	}
	if !isPrintable(strings.Join(lines, "")) {
		return ""
	}
	return joinTestLines(lines)
}

// formatErrorTest returns a test of the headers that an error response keeps, as with "add_header … always", or "".
func (p *Replay) formatErrorTest(t *trial) string {
	r := t.request
	r.Files = &dryrun.Files{}
	if t.result.Backend != nil {
		r.Files = nil
		r.Reply.Status = http.StatusInternalServerError
	}
	result := p.replaceFiles(&r)
	if result == nil || result.Status < 400 {
		return ""
	}
	result.File = "" // the type of an error page does not justify a test
	o := p.newObserver(result)
	o.observeResponseHeader(result)
	return withComment("An error response keeps these headers.", p.formatPassingTest(&r, o.lines))
}

// formatUploadTest returns a test of a client_max_body_size above the default, or "".
func (p *Replay) formatUploadTest(t *trial) string {
	const defaultLimit, unlimitedSize = 1 << 20, 1 << 30
	size := cmp.Or(t.result.BodyLimit, unlimitedSize)
	if size <= defaultLimit || t.result.Status/100 != 2 {
		return ""
	}
	r := t.request
	r.Header = withHeader(r.Header, "Content-Length", fmt.Sprint(size))
	if p.replaceFiles(&r) == nil {
		return ""
	}
	return withComment("A body of this size is accepted.", p.formatPassingTest(&r, []string{"no status 413"}))
}

func withComment(comment, test string) string {
	if test == "" {
		return ""
	}
	return "# " + comment + "\n" + test
}

// replaceFiles gives r stand-ins for the files that it finds on this machine. It returns the result with them, or nil if they change it.
func (p *Replay) replaceFiles(r *dryrun.Request) *dryrun.Result {
	original, err := p.sandbox.Do(r)
	if err != nil || !original.SeeksFiles {
		return original
	}
	r.Files = &dryrun.Files{}
	for _, name := range append(original.FoundFiles, original.File) {
		isImplied := slices.ContainsFunc(original.FoundFiles, func(other string) bool {
			return other != name && strings.HasSuffix(name, "/") && strings.HasPrefix(other, name)
		})
		name = p.roots.shorten(name)
		if name != "" && !isImplied && !slices.Contains(r.Files.Paths, name) {
			r.Files.Paths = append(r.Files.Paths, name)
		}
	}
	return p.doIfEqual(r, original)
}

// assumeRequestedFile lets the requested file exist if r gets its 404 nevertheless. The test then fails without the rule that hides the file.
func (p *Replay) assumeRequestedFile(r *dryrun.Request, want *dryrun.Result, name string) {
	if name == "" || strings.ContainsAny(name, ";#") || !isPrintable(name) { // path parameters are private
		return
	}
	changed := *r
	changed.Files = &dryrun.Files{Paths: []string{"*/" + name}}
	if r.Files != nil {
		changed.Files.Paths = append(changed.Files.Paths, r.Files.Paths...)
	}
	if p.doIfEqual(&changed, want) != nil {
		*r = changed
	}
}

// doIfEqual returns the result of r if it has the status, route and file of want, and otherwise nil.
func (p *Replay) doIfEqual(r *dryrun.Request, want *dryrun.Result) *dryrun.Result {
	result, err := p.sandbox.Do(r)
	if err != nil || result.Status != want.Status {
		return nil
	}
	if routeOf(result) != routeOf(want) || result.File != want.File {
		return nil
	}
	return result
}

func (p *Replay) newObserver(r *dryrun.Result) *observer {
	return &observer{site: p.sites.get(r.ServerConf), roots: p.roots, mask: p.sandbox.SecretMask()}
}

// formatPassingTest returns a test with those expectations that hold when its text is parsed and run, or "" if the first one does not.
func (p *Replay) formatPassingTest(r *dryrun.Request, expectations []string) string {
	if len(expectations) == 0 || p.hasSecretFile(r) {
		return ""
	}
	lines := requestLines(r)
	tests, _ := Parse("", []byte(joinTestLines(append(slices.Clip(lines), expectations[0]))))
	if len(tests) != 1 || !isPrintable(strings.Join(lines, "")) {
		return ""
	}
	result, err := p.sandbox.Do(&tests[0].request)
	if err != nil {
		return ""
	}
	for i, line := range expectations {
		holds := holds(line, result)
		if i == 0 && !holds {
			return ""
		}
		if holds && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return joinTestLines(lines)
}

func (p *Replay) hasSecretFile(r *dryrun.Request) bool {
	return r.Files != nil && slices.ContainsFunc(r.Files.Paths, func(name string) bool { return p.sandbox.SecretMask().HideInText(name) != name })
}

// holds reports whether a line of a test file is an expectation that r meets.
func holds(line string, r *dryrun.Result) bool {
	tests, err := parseLine([]*Test{{}}, strings.TrimSpace(line), config.Pos{})
	if err != nil || len(tests[0].expectations) != 1 || !isPrintable(line) {
		return false
	}
	_, ok := tests[0].expectations[0].check(r, func(value string) string { return value })
	return ok
}

func joinTestLines(lines []string) string { return strings.Join(lines, "\n    ") + "\n" }

func isPrintable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(c rune) bool { return !unicode.IsPrint(c) })
}

func requestLines(r *dryrun.Request) []string {
	lines := []string{r.Method + " " + r.URL}
	if r.Client != defaultClient {
		lines = append(lines, "client "+r.Client.String())
	}
	if r.Authenticated {
		lines = append(lines, "authenticated")
	}
	for _, header := range r.Header {
		lines = append(lines, "send header "+header)
	}
	if r.Files != nil {
		for _, name := range r.Files.Paths {
			lines = append(lines, "assume file "+name)
		}
		if len(r.Files.Paths) == 0 {
			lines = append(lines, "assume no files")
		}
	}
	if r.SubrequestReply.Status != 0 {
		lines = append(lines, fmt.Sprint("subrequest reply status ", r.SubrequestReply.Status))
	}
	if r.Reply.Status != 0 {
		lines = append(lines, fmt.Sprint("reply status ", r.Reply.Status))
	}
	for _, header := range r.Reply.Header {
		lines = append(lines, "reply header "+header)
	}
	return lines
}
