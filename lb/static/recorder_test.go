package static

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/request"
)

// responseRecorder records the body, and the header as of WriteHeader.
type responseRecorder struct {
	request.ResponseWriter // methods that file handlers never call
	r                      *request.Request
	header                 request.Response
	body                   bytes.Buffer
	ended                  bool
	failAfter              int // body bytes before writes fail; negative means never
}

var errClientClosed = errors.New("client gone")

func (o *responseRecorder) WriteHeader() error {
	p := &o.r.Response
	if o.r.ErrorPageStatusOverride != 0 {
		p.Status = o.r.ErrorPageStatusOverride
	}
	p.NoBody = p.NoBody || o.r.MethodID == request.MethodHead
	p.SetMultipartHeader()
	o.header = *p
	return nil
}

func (o *responseRecorder) Write(p []byte) error {
	if o.failAfter >= 0 && o.body.Len()+len(p) > o.failAfter {
		return errClientClosed
	}
	o.body.Write(p)
	return nil
}

func (o *responseRecorder) SendFile(f *os.File, offset, n int64) error {
	buf := make([]byte, n)
	if m, err := f.ReadAt(buf, offset); int64(m) < n {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	return o.Write(buf)
}

func (o *responseRecorder) End(*request.Header) error {
	o.ended = true
	return nil
}

// newRequest builds a request from a line such as "GET /a%20b?x=1 ; Range: bytes=0-1". It also returns the recorder and
// the error log lines.
func newRequest(t testing.TB, line string) (*request.Request, *responseRecorder, *[]string) {
	t.Helper()
	parts := strings.Split(line, " ; ")
	method, target, _ := strings.Cut(parts[0], " ")
	r := &request.Request{}
	lines := new([]string)
	r.Reset(&client.ConnInfo{}, 0)
	for _, field := range parts[1:] {
		name, value, _ := strings.Cut(field, ":")
		r.Header.Add([]byte(name), []byte(strings.TrimSpace(value)))
	}
	r.MethodID = request.LookupMethodID([]byte(method))
	raw, args, _ := strings.Cut(target, "?")
	path, err := url.PathUnescape(raw)
	if err != nil {
		t.Fatal(err)
	}
	r.Path = []byte(path)
	r.Args = []byte(args)
	r.Log = errorlog.NewFuncLogger(errorlog.Debug, func(l errorlog.Level, _ uint64, m string) {
		m, _, _ = strings.Cut(m, ", client: ")
		*lines = append(*lines, l.String()+" "+m)
	})
	out := &responseRecorder{r: r, failAfter: -1}
	r.Out = out
	r.Location = unfilteredLocation{}
	return r, out, lines
}

type unfilteredLocation struct{ request.Location }

func (unfilteredLocation) TransformsBody(*request.Request) bool { return false }

// modifiedAt returns the modification time of the test files.
func modifiedAt() time.Time { return time.Date(2026, time.January, 2, 3, 4, 5, 0, time.UTC) }

var boundary = regexp.MustCompile(`[0-9]{20}`)

// formatResponse formats a response as in testdata/files.txt.
func formatResponse(r *request.Request, o *responseRecorder, action request.Action) string {
	var b strings.Builder
	p := &o.header
	switch action {
	case request.RepeatLocationLookup:
		return "location " + string(r.NamedLocation)
	case request.SendStatusPage:
		p = &r.Response
	}
	fmt.Fprint(&b, p.Status)
	if p.Location != nil {
		fmt.Fprintf(&b, " location=%s", p.Location)
	}
	for _, a := range p.AddedHeaders {
		fmt.Fprintf(&b, " %s=%q", strings.ToLower(strings.TrimPrefix(a.Name, "Content-")), a.Value)
	}
	if action != request.Done {
		return b.String()
	}
	if p.ContentType != nil {
		fmt.Fprintf(&b, " type=%s", strings.ReplaceAll(boundary.ReplaceAllString(string(p.ContentType), "B"), "; ", ";"))
	}
	if p.Length >= 0 {
		fmt.Fprintf(&b, " length=%d", p.Length)
	}
	for _, flag := range []struct {
		name string
		set  bool
	}{{"modified", p.LastModified.Equal(modifiedAt())}, {"etag", p.ETag != nil}, {"ranges", p.AcceptRanges}} {
		if flag.set {
			b.WriteString(" " + flag.name)
		}
	}
	if body := o.body.String(); body == letters {
		b.WriteString(" body=all")
	} else if body != "" {
		fmt.Fprintf(&b, " body=%q", boundary.ReplaceAllString(body, "B"))
	}
	if !o.ended {
		b.WriteString(" unfinished")
	}
	if p.Length >= 0 && !p.NoBody && int64(o.body.Len()) != p.Length {
		b.WriteString(" of another length")
	}
	return b.String()
}
