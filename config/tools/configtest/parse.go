package configtest

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/suggest"
	"github.com/weir-lb/weir/lb/dryrun"
)

// Test is a request and what is expected of it.
type Test struct {
	pos          config.Pos
	request      dryrun.Request
	expectations []expectation
	hasError     bool
}

// Problem is an error in a test file, or an expectation that was not met.
type Problem struct {
	File     string `json:"file"`
	Line     int    `json:"line,omitempty"`
	Message  string `json:"message"`
	Expected string `json:"expected,omitempty"`
	Actual   string `json:"actual,omitempty"`
}

// String returns "FILE:LINE: MESSAGE".
func (p Problem) String() string {
	return config.Pos{File: p.File, Line: p.Line}.String() + ": " + p.Message
}

// Limits of a test file.
const (
	MaxFileSize    = 16 << 20
	maxLineSize    = 64 << 10 // also of a log
	maxParseErrors = 20
)

// defaultClient is a documentation address (RFC 5737), because many configurations trust the loopback address.
var defaultClient = netip.AddrFrom4([4]byte{192, 0, 2, 1})

var (
	headerName      = regexp.MustCompile("^[-!#$%&'*+.^_`|0-9A-Za-z]+")
	trailingComment = regexp.MustCompile(`\s+#(\s.*)?$`)
	quotedBody      = regexp.MustCompile(`^(\w+\s+)*body\s+"(\\.|[^"\\])*"`)
)

// Parse returns the tests of a file, or else its errors.
func Parse(file string, text []byte) (tests []*Test, problems []Problem) {
	report := func(line int, message string) {
		if len(problems) < maxParseErrors {
			problems = append(problems, Problem{File: file, Line: line, Message: message})
		}
	}
	if len(text) > MaxFileSize {
		return nil, []Problem{{File: file, Message: "the file is larger than 16 MB; split it"}}
	}
	text = config.NormalizeFileText(text)
	at := config.Pos{File: file}
	for line := range strings.Lines(string(text)) {
		at.Line++
		var err error
		tests, err = parseLine(tests, strings.TrimSpace(line), at)
		if err == nil {
			continue
		}
		report(at.Line, err.Error())
		if len(tests) == 0 { // it is probably another kind of file
			break
		}
		tests[len(tests)-1].hasError = true
	}
	for _, t := range tests {
		if len(t.expectations) == 0 && !t.hasError {
			report(t.pos.Line, `the test expects nothing; add a line such as "status 200"`)
		}
	}
	if len(tests) == 0 && problems == nil {
		report(0, "the file has no tests")
	}
	if problems != nil {
		return nil, problems
	}
	return tests, nil
}

var errNoRequest = errors.New(`a test starts with a method and a full URL, such as "GET https://example.com/"`)

// parseLine appends a test, or adds to the last one.
func parseLine(tests []*Test, line string, at config.Pos) ([]*Test, error) {
	if line == "" || line[0] == '#' {
		return tests, nil
	}
	if len(line) > maxLineSize {
		return tests, errors.New("the line is longer than 64 KB")
	}
	quoted := quotedBody.FindString(line)
	line = quoted + trailingComment.ReplaceAllString(line[len(quoted):], "")
	method, url := cutWord(line)
	switch {
	case isMethod(method):
		tests = append(tests, &Test{pos: at, request: dryrun.Request{Method: method, URL: url, Client: defaultClient}})
		isHTTP := strings.HasPrefix(url, "http://") || strings.HasPrefix(url, "https://")
		if !isHTTP || strings.ContainsAny(url, " \t") {
			return tests, errNoRequest
		}
		return tests, nil
	case len(tests) == 0:
		return nil, errNoRequest
	}
	return tests, tests[len(tests)-1].parseStatement(line, at.Line)
}

func isMethod(word string) bool {
	return word != "" && strings.Trim(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_-") == ""
}

func cutWord(text string) (word, rest string) {
	if i := strings.IndexAny(text, " \t"); i >= 0 {
		return text[:i], strings.TrimSpace(text[i:])
	}
	return text, ""
}

func (t *Test) parseStatement(line string, number int) (err error) {
	r := &t.request
	keyword, rest := cutWord(line)
	second, afterSecond := cutWord(rest)
	switch {
	case keyword == "client":
		r.Client, err = netip.ParseAddr(rest)
		if err != nil {
			return fmt.Errorf("invalid client IP address %q", rest)
		}
		return nil
	case keyword == "authenticated" && rest != "":
		return errors.New(`"authenticated" takes no value`)
	case keyword == "authenticated":
		r.Authenticated = true
		return nil
	case keyword == "assume":
		return parseAssumption(rest, r)
	case keyword == "send":
		return parseMessagePart(rest, &r.Header, &r.Body)
	case keyword == "reply":
		return parseReply(rest, &r.Reply)
	case keyword == "subrequest" && second == "reply":
		return parseReply(afterSecond, &r.SubrequestReply)
	}
	e, err := parseExpectation(line)
	e.line = number
	t.expectations = append(t.expectations, e)
	return err
}

// parseAssumption parses "file PATH" or "no files".
func parseAssumption(text string, r *dryrun.Request) error {
	first, rest := cutWord(text)
	r.Files = cmp.Or(r.Files, &dryrun.Files{})
	switch {
	case first == "file" && rest != "":
		r.Files.Paths = append(r.Files.Paths, rest)
	case first != "no" || rest != "files":
		return errors.New(`write "assume file PATH" or "assume no files"`)
	}
	return nil
}

func parseReply(text string, reply *dryrun.Reply) error {
	part, value := cutWord(text)
	switch part {
	case "header", "body":
		return parseMessagePart(text, &reply.Header, &reply.Body)
	case "status":
		reply.Status, _ = strconv.Atoi(value)
		if reply.Status != 101 && (reply.Status < 200 || reply.Status > 599) {
			return fmt.Errorf("invalid status %q; use 101, or 200 to 599", value)
		}
		return nil
	}
	return unknownKeyword(part, []string{"status", "header", "body"})
}

// parseMessagePart parses "header NAME: VALUE" or "body TEXT".
func parseMessagePart(text string, header *[]string, body *string) (err error) {
	part, value := cutWord(text)
	switch {
	case part == "header":
		name := headerName.FindString(value)
		if name == "" || !strings.HasPrefix(value[len(name):], ":") {
			return fmt.Errorf("invalid header %q: want NAME: VALUE", value)
		}
		*header = append(*header, value)
		return nil
	case part != "body":
		return unknownKeyword(part, []string{"header", "body"})
	case *body != "":
		return errors.New(`the body is already set; write several lines as "one\ntwo"`)
	}
	*body, err = unquote(value)
	return err
}

// unquote decodes a body that is in double quotes.
func unquote(text string) (string, error) {
	if !strings.HasPrefix(text, `"`) {
		return text, nil
	}
	value, err := strconv.Unquote(text)
	if err != nil {
		return "", fmt.Errorf(`invalid quoted text %s; write a quote as \" and a backslash as \\`, text)
	}
	return value, nil
}

func unknownKeyword(word string, known []string) error {
	if closest := suggest.Closest(word, known); closest != "" {
		return fmt.Errorf("unknown keyword %.40q; did you mean %q?", word, closest)
	}
	if strings.HasSuffix(word, ":") {
		return fmt.Errorf(`unknown keyword %.40q; a header needs "send header" to send it, or "header" to expect it`, word)
	}
	return fmt.Errorf("unknown keyword %.40q; use one of: %s", word, strings.Join(known, ", "))
}
