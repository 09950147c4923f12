package configtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/dryrun"
)

const get = "GET http://a/\n"

func TestParseErrors(t *testing.T) {
	for text, want := range map[string]string{
		"# nothing\n":                          "f: the file has no tests",
		get + "client ::1\n" + get + "no body": "f:1: the test expects nothing",
		"status 200":                           "f:1: a test starts with",
		"GET /\nstatus 200":                    "f:1: a test starts with",
		get + "staus 200":                      `f:2: unknown keyword "staus"; did you mean "status"?`,
		get + "Cookie: a":                      `needs "send header"`,
		get + "status":                         "needs a value",
		get + "status 20":                      "invalid status",
		get + "reply status 100":               "invalid status",
		get + "client a":                       "invalid client",
		get + "assume files":                   `write "assume file PATH"`,
		get + "authenticated no":               "takes no value",
		get + "no header A b":                  "invalid header",
		get + "no header A:":                   `remove the ":"`,
		get + "no header A: ~b":                "NAME ~ REGEX",
		get + `no header A: "b"`:               "the quotes would be",
		get + `no body ~* "b"`:                 "the quotes would be",
		get + "no location / #b":               "a comment needs",
		get + "send header A":                  "invalid header",
		get + "body ~":                         "needs a regular expression",
		get + "body ~ (":                       "missing closing",
		get + `body "a`:                        "invalid quoted",
		get + strings.Repeat("a", 1<<17):       "longer than 64 KB",
	} {
		if tests, problems := Parse("f", []byte(text)); tests != nil || len(problems) != 1 || !strings.Contains(problems[0].String(), want) {
			t.Errorf("%.50q: %v, want %q", text, problems, want)
		}
	}
}

type fixedSandbox dryrun.Result

func (s *fixedSandbox) Do(*dryrun.Request) (*dryrun.Result, error) { return (*dryrun.Result)(s), nil }

func (*fixedSandbox) SecretMask() *config.SecretMask { return &config.SecretMask{} }

func (*fixedSandbox) OutsideInclude() string { return "" }

func TestUnmetExpectations(t *testing.T) {
	s := &fixedSandbox{Status: 404, HasResponse: true, Location: "/", Header: []dryrun.Field{{Name: "A", Value: "1"}}, Body: []byte("text")}
	for line, want := range map[string]string{
		"status 2xx":          "status: expected 2xx, got 404",
		"no status 404":       "status: expected anything but 404, got 404",
		"location =/":         "location: expected = /, got /",
		"upstream app":        "upstream: expected app, got none",
		"header a: 2":         `header a: expected "2", got "1"`,
		"header B":            "header B: expected any value, got none",
		"no header A # why":   `header A: expected none, got "1"`,
		"no header A: ~ 1":    `header A: expected anything but a match of 1, got "1"`,
		"body tex":            `body: expected "tex", got "text"`,
		"no backend header A": "backend header A: expected none, got no request to a backend",
	} {
		tests, problems := Parse("f", []byte("\ufeffGET http://a/ \r\n\t"+line+"\r\n"))
		if problems != nil {
			t.Fatal(problems)
		}
		if f := tests[0].Run(s); f == nil || fmt.Sprint(f.Problems) != "[f:2: "+want+"]" {
			t.Errorf("%s: %v, want %s", line, f, want)
		}
	}
}

// FuzzParsers feeds the same text to the parsers of test files and of logs.
func FuzzParsers(f *testing.F) {
	f.Add(get + "send body \"a\"\nsubrequest reply status 401\nno backend header A ~* b\nlocation ~ 'a' # b\n")
	f.Add(`::1 - - [t] "GET /\xC3?a=b&c HTTP/1.1" 200 1 "-" "a\x22"`)
	f.Add(`{"host":"a","request_method":"GET","request_uri":"/","status":200}`)
	f.Fuzz(func(t *testing.T, text string) {
		tests, problems := Parse("f", []byte(text))
		if (tests == nil) == (problems == nil) {
			t.Fatalf("%d tests and %d problems", len(tests), len(problems))
		}
		for _, test := range tests {
			test.Run(&fixedSandbox{})
		}
		if e, _, ok := parseLogLine([]byte(text)); ok && e.isWellFormed() {
			line := e.Method + " " + redactURL("http://"+e.Host+e.Target)
			if tests, problems := Parse("f", []byte(line+"\nstatus 200")); len(line) < maxURLSize && len(tests) != 1 {
				t.Fatalf("%q: %v", line, problems)
			}
		}
	})
}
