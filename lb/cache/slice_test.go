package cache_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-lb/weir/lb/request"
)

func TestSlicesOutsideRangeAreNotFetched(t *testing.T) {
	t.Parallel()
	const content, all = "0123456789abcdefghij", "0 4 8 12 16"
	for _, c := range []struct {
		name, conf, method, header string
		body, fetched              string // fetched lists the offsets of the slices
	}{
		{name: "range", header: "Range: bytes=17-18", body: "hi", fetched: "16"},
		{name: "If-Range", header: `Range: bytes=17-18|If-Range: "1"`, body: "hi", fetched: "0 16"},
		{name: "If-Range, two slices", header: `Range: bytes=15-16|If-Range: "1"`, body: "fg", fetched: "0 12 16"},
		{name: "If-Range of another version", header: `Range: bytes=17-18|If-Range: "2"`, body: content, fetched: all},
		{name: "suffix", header: "Range: bytes=-2", body: "ij", fetched: "0 16"},
		{name: "HEAD", method: "HEAD", header: `Range: bytes=17-18|If-Range: "1"`, fetched: "0"},
		{name: "ranges are disabled", conf: "max_ranges 0;", header: "Range: bytes=17-18", body: content, fetched: "16 0 4 8 12"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, "slice 4; proxy_cache_valid 206 1h; "+c.conf)
			defer w.z.Close()
			var fetched []string
			w.fetch = func(r *request.Request) (request.ResponseBody, request.Action) {
				var from, to int
				if _, err := fmt.Sscanf(string(r.FetchOptions.Range), "bytes=%d-%d", &from, &to); err != nil {
					t.Fatal(err)
				}
				fetched = append(fetched, fmt.Sprint(from))
				w.response = []string{"206", `ETag: "1"`, fmt.Sprintf("Content-Range: bytes %d-%d/20", from, to), "| " + content[from:to+1]}
				return w.scriptedResponse(r)
			}
			r := w.newRequest(strings.Split(cmp.Or(c.method, "GET")+" /a|"+c.header, "|"))
			body, _ := w.c.Fetch(r)
			got, err := readAll(body, r)
			body.Close()
			if got != c.body || err != nil || strings.Join(fetched, " ") != c.fetched {
				t.Errorf("%s: got %q, %v from the slices at %v; want %q from %s", c.name, got, err, fetched, c.body, c.fetched)
			}
		})
	}
}
