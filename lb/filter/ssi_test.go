package filter

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// fakeSubrequests answers each known path with its text, "/long" with more than ssiMaxBufferBytes, and other paths with
// weir's error page.
type fakeSubrequests struct {
	request.SubrequestRunner // only Subrequest is used
	texts                    map[string]string
}

func (p fakeSubrequests) Subrequest(path, args []byte, out request.ResponseWriter) *request.Request {
	s := &request.Request{}
	s.Reset(&client.ConnInfo{}, 0)
	s.SubrequestRunner = p
	s.Path = path
	s.Response.Status = 200
	text, ok := p.texts[string(path)]
	if !ok {
		s.Response.Status = 404
		s.Response.GeneratedLocally = true
		text = "no " + string(path)
	}
	if len(args) > 0 {
		text += "?" + string(args)
	}
	if string(path) == "/long" {
		text = strings.Repeat("x", ssiMaxBufferBytes+1)
	}
	if out.Write([]byte(text)) != nil {
		s.Response.Aborted = true
	}
	return s
}

// renderSSI processes page in chunks of n bytes and returns the output.
func renderSSI(t testing.TB, page string, n int) string {
	t.Helper()
	r := &request.Request{}
	client := &sink{capacity: -1}
	table := variable.NewTable()
	table.Add(variable.Variable{Name: "uri", Get: func(s variable.Source) ([]byte, bool) { return s.(*request.Request).Path, true }})
	table.Add(variable.Variable{Name: "nothing", Get: func(variable.Source) ([]byte, bool) { return nil, true }})
	reset(r)
	r.Path = []byte("/dir/page")
	r.SubrequestRunner = fakeSubrequests{texts: map[string]string{"/a": "A", "/dir/b": "B", "/empty": "", "/long": ""}}
	s := &ssiFilter{&config.SSISettings{ValueLength: 60}, table}
	r.Out = newRewritingWriter(r, client, s.newPageRewriter(r, client))
	for i := 0; i < len(page); i += n {
		if err := r.Out.Write([]byte(page[i:min(i+n, len(page))])); err != nil {
			t.Fatalf("%q: %v", page, err)
		}
	}
	if err := r.Out.End(nil); err != nil {
		t.Fatalf("%q: %v", page, err)
	}
	r.Release()
	return client.body.String()
}

func reset(r *request.Request) { r.Reset(&client.ConnInfo{}, 0) }

func TestSSI(t *testing.T) {
	t.Parallel()
	const errorText = "[an error occurred while processing the directive]"
	for page, want := range map[string]string{
		"text":                                    "text",
		"<<!<!-<!--<!-- # <!--x--><":              "<<!<!-<!--<!-- # <!--x--><",
		`a<!--#echo var="uri" -->b`:               "a/dir/pageb",
		`<!--#echo var='URI'-->`:                  "/dir/page",
		"<!--#\n echo\tvar = \"uri\" -->":         "/dir/page",
		`<!--#echo var="x"-->`:                    "(none)",
		`<!--#echo var="x" default="y"-->`:        "y",
		`<!--#echo var="nothing" default="y"-->.`: ".",
		`<!--#set var="a" value="<&'\" 1%"--><!--#echo var="A"-->` +
			`<!--#echo var="a" encoding="url"--><!--#echo var="a"-->`: `&lt;&amp;'&quot; 1%%3C&%27%22%201%25%3C&%27%22%201%25`,
		`<!--#set var="a" value="${uri}$nothing\$\x"--><!--#echo var="a" encoding="none"-->`: `/dir/page$\x`,
		`<!--#echo-->.`:                                       errorText + ".",
		`<!--#nothing-->.`:                                    errorText + ".",
		`<!--#echo var="a" b="c"-->.`:                         errorText + ".",
		`<!--#echo var="a" var="a"-->.`:                       errorText + ".",
		`<!--#echo var=a-->.`:                                 errorText + ".",
		`<!--#echo var-->.`:                                   errorText + ".",
		`<!--#echo var="a"x -->.`:                             errorText + ".",
		`<!--#echo var="a" - -->.`:                            errorText + ".",
		`<!--#else-->.`:                                       errorText + ".",
		`<!--#set var="a" value="${uri"-->.`:                  errorText + ".",
		`<!--#set var="a" value="$"-->.`:                      errorText + ".",
		`<!--#` + strings.Repeat("a", 33) + `-->.`:            errorText + ".",
		`<!--#echo ` + strings.Repeat("a=''", 20) + `.`:       "",
		`<!--#echo ` + strings.Repeat("a='' ", 20) + `-->.`:   errorText + ".",
		`<!--#echo var="` + strings.Repeat("a", 61) + `"-->.`: errorText + ".",
		`<!--#config errmsg="oh"--><!--#else-->`:              "oh",
		`<!--#config timefmt="%"-->.`:                         errorText + ".",
		`<!--#if expr="$uri"-->1<!--#else-->2<!--#endif-->3`:  "13",
		`<!--#if expr="$x"-->1<!--#elif expr="$uri = /dir/page"-->2<!--#else-->3<!--#endif-->`:                        errorText + "3",
		`<!--#if expr="$x"-->1<!--#elif expr="$uri = \/dir/page"-->2<!--#else-->3<!--#endif-->`:                       "2",
		`<!--#if expr="$uri != x"-->1<!--#elif expr="$uri"-->2<!--#endif-->`:                                          "1",
		`<!--#if expr="$uri = /^.dir.(?P<rest>(.).*)\$/"--><!--#echo var="rest"-->-<!--#echo var="2"--><!--#endif-->`: "page-p",
		`<!--#if expr="$uri = /(/"-->1<!--#endif-->`:                                                                  errorText + "1" + errorText,
		`<!--#if expr="$uri ~ x"-->1<!--#endif-->`:                                                                    errorText + "1" + errorText,
		`<!--#if expr="$uri"--><!--#if expr="$uri"-->1<!--#endif-->2`:                                                 errorText + "12",
		`1<!--#include virtual="/a"-->2`:                                                                              "1A2",
		`<!--#include virtual="b?x=$uri"-->`:                                                                          "B?x=/dir/page",
		`<!--#include file="b"-->`:                                                                                    "B",
		`<!--#include virtual="/none"-->`:                                                                             "no /none",
		`<!--#include virtual="/../a"-->`:                                                                             errorText,
		`<!--#include virtual="/a" file="b"-->`:                                                                       errorText,
		`<!--#include wait="no"-->`:                                                                                   errorText,
		`<!--#include virtual="/a" wait="YES"-->`:                                                                     "A",
		`<!--#include virtual="/a" wait="x"-->`:                                                                       errorText,
		`<!--#include virtual="/a" set="v"-->.<!--#echo var="v"-->`:                                                   ".A",
		`<!--#include virtual="/none" set="v"-->.<!--#echo var="v"-->`:                                                ".",
		`<!--#include virtual="/long" set="v"-->.`:                                                                    errorText + ".",
		`<!--#include virtual="/a" stub="s"-->`:                                                                       errorText,
		`<!--#block name="s"-->S <!--#echo var="uri"--><!--#endblock-->.<!--#include virtual="/none" stub="s"-->`:     ".S /none",
		`<!--#block name="s"-->S<!--#endblock--><!--#include virtual="/empty" stub="s"-->`:                            "S",
		`<!--#block name="s"-->S<!--#endblock--><!--#include virtual="/a" stub="s"-->`:                                "A",
		`<!--#block name="s"-->S`:                                                                                     "",
	} {
		for _, n := range []int{1, 2, 7, len(page)} {
			if got := renderSSI(t, page, n); got != want {
				t.Errorf("%s in chunks of %d:\ngot  %q\nwant %q", page, n, got, want)
			}
		}
	}
}

// A stub that includes itself recurses until the subrequest depth limit stops it.
func TestSSIRecursionIsBounded(t *testing.T) {
	t.Parallel()
	r := &request.Request{}
	reset(r)
	r.SubrequestRunner = recursiveSubrequests{}
	s := &ssiFilter{&config.SSISettings{ValueLength: 40}, variable.NewTable()}
	by := s.newPageRewriter(r, request.DiscardWriter{})
	by.errMsg = []byte("end")
	got := writeAll(t, by, `<!--#block name="s"--><!--#include virtual="/x" stub="s"--><!--#endblock--><!--#include virtual="/x" stub="s"-->`, 1000)
	if !strings.HasSuffix(got, "directive]") {
		t.Errorf("%q", got)
	}
}

// recursiveSubrequests tracks the subrequest nesting depth.
type recursiveSubrequests struct {
	request.SubrequestRunner // only Subrequest is used
	n                        int
}

func (d recursiveSubrequests) Subrequest(path, _ []byte, _ request.ResponseWriter) *request.Request {
	if d.n == 50 {
		return nil
	}
	s := &request.Request{}
	reset(s)
	s.Path = path
	s.SubrequestRunner = recursiveSubrequests{n: d.n + 1}
	return s
}

// FuzzSSI checks that the output does not depend on how the page is split into chunks.
func FuzzSSI(f *testing.F) {
	for _, page := range []string{
		`a<!--#echo var="uri" default='x' encoding="url" -->b`, `<!--#if expr="$a = /b(c)/" --><!--#elif expr="$a != b" --><!--#else --><!--#endif -->`,
		`<!--#block name="s" -->x<!--#endblock --><!--#include virtual="/none" stub="s" --><!--#include file="b" set="v" -->`,
		`<!--#set var="a" value="${uri}\$\"" --><!--#config errmsg="x" timefmt="%Y%s" -->`, "<!--#echo var=\"a\"--->-->",
	} {
		f.Add(page, uint8(3))
	}
	f.Fuzz(func(t *testing.T, page string, n uint8) {
		if len(page) > 4096 {
			return
		}
		whole := renderSSI(t, page, max(len(page), 1))
		parts := renderSSI(t, page, int(n)+1)
		if whole != parts {
			t.Errorf("whole %q, in parts %q", whole, parts)
		}
	})
}
