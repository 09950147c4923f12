package cache_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/request"
)

// readDeclaredLength reads what a client needs to take a response for complete, and not the end of the body.
func readDeclaredLength(t *testing.T, body request.ResponseBody, r *request.Request) {
	t.Helper()
	for n := int64(0); n < r.Response.Length && !r.Response.NoBody; {
		p, err := body.Next()
		if err != nil {
			t.Fatal(err)
		}
		n += int64(len(p.Bytes))
	}
}

func TestResponseIsStoredBeforeClientHasAllOfIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, conf        string
		request, response []string
	}{
		{name: "body", request: []string{"GET /a"}, response: []string{"200", "| one", "| two"}},
		{name: "empty body", request: []string{"GET /a"}, response: []string{"200"}},
		{name: "no content", request: []string{"GET /a"}, response: []string{"204"}},
		{name: "range", request: []string{"GET /a", "Range: bytes=1-2"}, response: []string{"200", "| whole"}},
		{name: "HEAD", request: []string{"HEAD /a"}, response: []string{"200", "| whole"}},
		{name: "not modified", request: []string{"GET /a", `If-None-Match: "1"`}, response: []string{"200", `ETag: "1"`, "| whole"}},
		{name: "slice", conf: "slice 8;", request: []string{"GET /a"}, response: []string{"206", "Content-Range: bytes 0-4/5", "| whole"}},
		{name: "slice for HEAD", conf: "slice 8;", request: []string{"HEAD /a"}, response: []string{"206", "Content-Range: bytes 0-4/5", "| whole"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, "proxy_cache_valid any 1h; "+c.conf)
			defer w.z.Close()
			w.response = c.response
			w.fetch = w.scriptedResponse
			r := w.newRequest(c.request)
			body, _ := w.c.Fetch(r)
			defer body.Close()
			readDeclaredLength(t, body, r)

			next := w.newRequest([]string{"GET /a"})
			nextBody, _ := w.c.Fetch(next)
			defer nextBody.Close()
			if next.Cache.Status != request.CacheHit {
				t.Errorf("%s: the next request is a %v", c.name, next.Cache.Status)
			}
		})
	}
}

func TestFileIsStoredBeforeClientHasAllOfIt(t *testing.T) {
	t.Parallel()
	for want, response := range map[string][]string{"onetwo": {"200", "| one", "| two"}, "": {"200"}} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, "")
			defer w.z.Close()
			w.response = response
			w.fetch = w.scriptedResponse
			path := filepath.Join(t.TempDir(), "file")
			w.conf.ProxySettings.Cache.Store.Path = config.Text{Value: path}
			files, err := cache.NewFileStore(cache.FileStoreOptions{Location: w.conf, Variables: w.table, NextFetcher: w})
			if err != nil {
				t.Fatal(err)
			}
			r := w.newRequest([]string{"GET /a"})
			body, _ := files.Fetch(r)
			readDeclaredLength(t, body, r)
			if got, err := os.ReadFile(path); err != nil || string(got) != want {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
			body.Close()
		})
	}
}
