package proxy

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// rangeServer serves one changing file and supports range requests.
type rangeServer struct {
	version    atomic.Int64
	truncateAt atomic.Int64 // offset at which the next response is cut off, or 0
	lastRange  atomic.Pointer[string]
}

// fileOf returns the file's content for a version.
func fileOf(version int64) []byte {
	line := fmt.Sprintf("version %06d\n", version)
	return []byte(strings.Repeat(line, 200_000/len(line)))
}

func (s *rangeServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	version := s.version.Load()
	file := fileOf(version)
	requested := r.Header.Get("Range")
	s.lastRange.Store(&requested)
	w.Header().Set("ETag", fmt.Sprintf(`"%d"`, version))
	w.Header().Set("Cache-Control", "max-age=1000")
	if at := s.truncateAt.Swap(0); at > 0 {
		w.Header().Set("Content-Length", fmt.Sprint(len(file)))
		_, _ = w.Write(file[:at])
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(file))
}

func startRangeServer(t *testing.T) (*rangeServer, string) {
	s := &rangeServer{}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	return s, strings.TrimPrefix(server.URL, "http://")
}

func rangeCacheConf(addr, dir, more string) string {
	return `events {} http { access_log off; proxy_cache_path ` + dir + ` keys_zone=c:1m; server { listen 127.0.0.1:8080;
		location / { proxy_pass http://` + addr + `; proxy_cache c; add_header X-Cache $upstream_cache_status; ` + more + ` } } }`
}

// TestTruncatedResponseIsCompleted checks that the cache requests only the rest of a truncated response, also from
// another process.
func TestTruncatedResponseIsCompleted(t *testing.T) {
	t.Parallel()
	s, addr := startRangeServer(t)
	s.truncateAt.Store(150_000)
	first := lbtest.Start(t, rangeCacheConf(addr, "cache", ""))
	c := first.Dial(fixture.Addr)
	c.Send("GET / HTTP/1.1\nHost: h\n\n")
	c.ReadAll()
	file := string(fileOf(0))
	r := first.Dial(fixture.Addr).Do("GET / HTTP/1.1\nHost: h\nRange: bytes=100-199")
	if r.Body != file[100:200] || r.Header("Content-Range") != fmt.Sprintf("bytes 100-199/%d", len(file)) {
		t.Error(r)
	}
	second := lbtest.Start(t, rangeCacheConf(addr, first.Dir+"/cache", ""))
	lbtest.Await(t, func() bool { // until the other process's entry is found
		r = second.Dial(fixture.Addr).Do("GET / HTTP/1.1\nHost: h\nRange: bytes=100-199\nCache-Control: only-if-cached")
		return r.Body == file[100:200]
	}, func() string { return r.String() })
	r = second.Get(fixture.Addr, "/")
	if requested := s.lastRange.Load(); r.Body != file || requested == nil || !strings.HasPrefix(*requested, "bytes=") || *requested <= "bytes=0-" {
		t.Errorf("received %d bytes that differ from the file: %s", len(r.Body), r.Line)
	}
}

// TestRangesOfChangingFile checks that every range response, in any order, comes from the single file version that its
// ETag names, and is complete unless the server cut it off.
func TestRangesOfChangingFile(t *testing.T) {
	t.Parallel()
	for name, more := range map[string]string{
		"ranges passed on": "proxy_set_header Range $http_range; proxy_set_header If-Range $http_if_range;",
		"whole":            "",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, addr := startRangeServer(t)
			b := lbtest.Start(t, rangeCacheConf(addr, "cache", more+"proxy_cache_purge $arg_purge; proxy_cache_key k;"))
			var clients sync.WaitGroup
			var breaks, broken atomic.Int64
			for seed := range uint64(4) {
				clients.Go(func() {
					random := rand.New(rand.NewPCG(seed, 0))
					for range 25 {
						switch random.IntN(12) {
						case 0:
							s.version.Add(1)
							b.Get(fixture.Addr, "/?purge=1")
							continue
						case 1:
							s.version.Add(1)
						case 2, 3:
							breaks.Add(1)
							s.truncateAt.Store(1 + random.Int64N(190_000))
						}
						request := "GET / HTTP/1.1\nHost: h\nConnection: close" + [...]string{
							"", "", fmt.Sprintf("\nRange: bytes=%d-%d", random.IntN(1000), 1000+random.IntN(300_000)),
							fmt.Sprintf("\nRange: bytes=%d-", random.IntN(199_000)), fmt.Sprintf("\nRange: bytes=-%d", 1+random.IntN(199_000)),
							fmt.Sprintf("\nRange: bytes=0-%d\nIf-Range: \"%d\"", random.IntN(199_000), s.version.Load()),
							fmt.Sprintf("\nRange: bytes=5-%d\nIf-Range: \"none\"", 5+random.IntN(199_000)),
						}[random.IntN(7)]
						r := b.Dial(fixture.Addr).Do(request)
						want, err := expectedBody(r)
						if len(r.Body) < len(want) {
							broken.Add(1)
							want = want[:len(r.Body)]
						}
						if err != nil || r.Body != want {
							t.Errorf("%q: %s with ETag %s and Content-Range %s, %d bytes: %v",
								request, r.Line, r.Header("ETag"), r.Header("Content-Range"), len(r.Body), err)
							return
						}
					}
				})
			}
			clients.Wait()
			if broken.Load() > breaks.Load() {
				t.Errorf("%d responses were truncated, but the server aborted only %d", broken.Load(), breaks.Load())
			}
		})
	}
}

// expectedBody returns the body that a response's headers promise.
func expectedBody(r *lbtest.Response) (string, error) {
	var version int64
	if _, err := fmt.Sscanf(r.Header("ETag"), `"%d"`, &version); err != nil {
		return "", err
	}
	file := string(fileOf(version))
	if !strings.Contains(r.Line, "206") {
		return file, nil
	}
	var from, to int
	_, err := fmt.Sscanf(r.Header("Content-Range"), "bytes %d-%d/", &from, &to)
	return file[from : to+1], err
}

// TestRangeIgnoredForIncludesAndCompression checks that an included or compressed body is complete, whatever range the
// client requested.
func TestRangeIgnoredForIncludesAndCompression(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/page", "/packed"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			s, addr := startRangeServer(t)
			s.truncateAt.Store(150_000)
			b := lbtest.Start(t, strings.Replace(rangeCacheConf(addr, "cache", "proxy_cache_key k;"), "location", `location /page { root html; ssi on; ssi_types *; }
				location /packed { proxy_pass http://`+addr+`; proxy_cache c; proxy_cache_key k; gzip on; gzip_types *; } location`, 1))
			b.Write("html/page", `<!--#include virtual="/" -->`)
			c := b.Dial(fixture.Addr)
			c.Send("GET / HTTP/1.1\nHost: h\n\n")
			c.ReadAll()
			r := b.Dial(fixture.Addr).Do("GET " + path + " HTTP/1.1\nHost: h\nRange: bytes=100-199\nAccept-Encoding: gzip")
			if body, err := r.Decompress(); err != nil || body != string(fileOf(0)) {
				t.Errorf("%d bytes, %v: %s", len(body), err, r.Line)
			}
		})
	}
}

// TestRangePartsHaveCharset checks that range parts carry the charset of the full response, from a file or the cache,
// and that the multipart wrapper has none.
func TestRangePartsHaveCharset(t *testing.T) {
	t.Parallel()
	b := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Respond(200, "0123456789", "Content-Type: text/plain", "Cache-Control: max-age=1000")
	})
	w := lbtest.New(t)
	w.Write("a.txt", "0123456789")
	if _, err := w.Reload(strings.Replace(rangeCacheConf(b.Addr(), "cache", ""), "location / {",
		"charset utf-8; charset_types *; types { text/plain txt; } location /a.txt { root .; } location / {", 1)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/a.txt", "/cached"} {
		w.Get(fixture.Addr, path)
		r := w.Dial(fixture.Addr).Do("GET " + path + " HTTP/1.1\nHost: h\nRange: bytes=1-2,4-5")
		if r.Status != 206 || strings.Contains(r.Header("Content-Type"), "charset") ||
			strings.Count(r.Body, "Content-Type: text/plain; charset=utf-8\r\n") != 2 {
			t.Errorf("%s: %v", path, r)
		}
	}
}
