package directives

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// MP4 and FLV seeking gives the same bytes as nginx.
// The test is not parallel: until its exec, a child process would keep open the sockets that other tests close.
func TestPseudoStreamingMatchesNginx(t *testing.T) {
	testtier.Slow(t)
	program.Require(t, "nginx")
	const conf = `events {} http { server { listen 127.0.0.1:8080; root html; location / { mp4; }
		location /key/ { alias html/; mp4; mp4_start_key_frame on; } } }`
	b := lbtest.New(t)
	b.Write("html/first.mp4", lbtest.SampleMP4(false))
	b.Write("html/last.mp4", lbtest.SampleMP4(true))
	n := fixture.StartNginx(t, b.Dir, strings.ReplaceAll(conf, "alias html", "alias "+b.Dir+"/html"))
	if _, err := b.Reload(strings.ReplaceAll(conf, "alias html", "alias "+b.Dir+"/html")); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/first.mp4", "/last.mp4", "/key/first.mp4"} {
		for _, args := range []string{
			"", "start=0", "start=4", "start=2.5", "start=4.1&end=6.4", "end=3", "start=6.019&end=90", "start=11", "start=x", "end=0",
		} {
			request := fmt.Sprintf("GET %s?%s HTTP/1.1\nHost: a", path, args)
			got := b.Dial(fixture.Addr).Do(request)
			want := n.Dial(fixture.Addr).Do(request)
			if got.Line != want.Line || got.Header("ETag") != want.Header("ETag") ||
				(!strings.HasPrefix(got.Body, "<html>") && got.Body != want.Body) {
				t.Errorf("%s?%s: %s, %d bytes, nginx %s, %d bytes; they differ from byte %d on",
					path, args, got.Line, len(got.Body), want.Line, len(want.Body), firstDifference(got.Body, want.Body))
			}
		}
	}
}

// Each block can set its own MP4 buffer sizes and rate limits.
func TestMP4Settings(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	video := lbtest.SampleMP4(false)
	b.Write("html/a.mp4", video)
	fixture.Load(t, b, `events {} http { log_format rate "$uri $limit_rate"; access_log access.log rate; mp4_max_buffer_size 100; mp4_limit_rate 2; mp4_limit_rate_after 11s;
		server { listen 127.0.0.1:8080; root html; location / { mp4; }
			location /large/ { alias html/; mp4; mp4_max_buffer_size 1m; mp4_limit_rate off; }
			location /fast/ { alias html/; mp4; mp4_max_buffer_size 1m; mp4_limit_rate 100.5; mp4_limit_rate_after 0; } } }`)
	for i, tt := range []struct {
		path, log string
		status    int
	}{
		{"/a.mp4?start=1", "/a.mp4 0", 500}, {"/large/a.mp4?start=1", "/large/a.mp4 0", 200},
		{"/fast/a.mp4", fmt.Sprint("/fast/a.mp4 ", len(video)*1005/100), 200},
	} {
		if r := b.Get(fixture.Addr, tt.path); r.Status != tt.status {
			t.Error(tt.path, r.Line)
		}
		if got := b.Access.AwaitLines(t, i+1)[i]; got != tt.log {
			t.Errorf("%s: logged %q, want %q", tt.path, got, tt.log)
		}
	}
	b.Errors.Await(t, "you may want to increase mp4_max_buffer_size")
}

// firstDifference returns the first index at which a and b differ.
func firstDifference(a, b string) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}
