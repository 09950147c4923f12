package access

import (
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

type stubLocation struct{}

func (stubLocation) HasErrorPage(int) bool                { return false }
func (stubLocation) Retain() (release func())             { return func() {} }
func (stubLocation) TransformsBody(*request.Request) bool { return false }

// FuzzLinksAndReferers checks that only the correct signature is accepted, whatever else the client sends.
func FuzzLinksAndReferers(f *testing.F) {
	for _, x := range [][2]string{
		{"", ""}, {"X03MO1qnZdYdgyfeuILPmQ", "http://a.example/x"}, {"x,1", "https://"}, {"x,-1", "://"}, {",", "http://A.EXAMPLE:80"}, {"/a/b", "x"},
	} {
		f.Add(x[0], x[1])
	}
	t := variable.NewTable()
	request.AddVariables(t, request.ProcessInfo{})
	links := NewSecureLinks(t)
	pages := NewRefererRules(t)
	text := func(s string) config.Text { return config.Text{Value: s, Pos: config.Pos{Line: 1}} }
	if err := links.Add(stubLocation{}, &config.SecureLink{Link: text("$http_x_link"), MD5: text("nobody knows this")}, t); err != nil {
		f.Fatal(err)
	}
	if err := pages.Add(stubLocation{}, &config.Referers{Pages: []config.RefererPattern{{Host: "a.example", Path: "/x"}}}); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, signature, page string) {
		r, _ := newRequest("192.0.2.1")
		r.Location = stubLocation{}
		r.Header.Add([]byte("X-Link"), []byte(signature))
		r.Header.Add([]byte("Referer"), []byte(page))
		if v, ok := links[r.Location].verify(r); ok {
			t.Errorf("%q gives %q", signature, v)
		}
		if pages[r.Location].isValid(r) && (len(page) < len("http://a.example/x")) {
			t.Errorf("%q is welcome", page)
		}
	})
}
