package proxy

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/lbtest"
)

// trickleHandler sends a body chunk every few milliseconds until the client confirms one, and then sends the last.
func trickleHandler(t *testing.T, confirmed <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/known" {
			w.Header().Set("Content-Length", "400000")
		}
		w.Header().Set("Cache-Control", "max-age=60")
		switch r.Header.Get("Range") {
		case "bytes=0-65535":
			w.Header().Set("Content-Range", "bytes 0-65535/131072")
			w.WriteHeader(http.StatusPartialContent)
			_, _ = w.Write(make([]byte, 1<<16))
			return
		case "bytes=65536-131071":
			w.Header().Set("Content-Range", "bytes 65536-131071/131072")
			w.WriteHeader(http.StatusPartialContent)
		}
		every := time.NewTicker(20 * time.Millisecond)
		defer every.Stop()
		end := time.After(testTimeout)
		for {
			_, _ = io.WriteString(w, "piece\n")
			w.(http.Flusher).Flush()
			select {
			case <-confirmed:
				_, _ = io.WriteString(w, "end\n")
				return
			case <-end:
				t.Error("the client received none of the data that was sent in many chunks")
				return
			case <-every.C:
			}
		}
	}
}

// Received data is flushed to the client before waiting for more, however short the wait.
func TestChunksAreFlushedPromptly(t *testing.T) {
	t.Parallel()
	own := newKeyPair(t, "front")
	for _, c := range []struct {
		name, peer, conf string
		path             string
		skip             int64 // bytes that precede the chunks
	}{
		{"HTTP/1.1", "http", "proxy_pass http://PEER;", "/", 0},
		{"known length", "http", "proxy_pass http://PEER;", "/known", 0},
		{"TLS", "https", "proxy_pass https://PEER;", "/", 0},
		{"HTTP/2", "h2c", "proxy_pass http://PEER; proxy_http_version 2;", "/", 0},
		{"HTTP/2 over TLS", "h2", "proxy_pass https://PEER; proxy_http_version 2;", "/", 0},
		{"gRPC", "h2c", "grpc_pass PEER;", "/", 0},
		{"unbuffered", "http", "proxy_pass http://PEER; proxy_buffering off;", "/", 0},
		{"first into a cache", "http", "proxy_pass http://PEER; proxy_cache c;", "/", 0},
		{"first into a file", "http", "proxy_pass http://PEER; proxy_store DIR/stored;", "/", 0},
		{"slices", "http", "proxy_pass http://PEER; proxy_cache c; slice 64k; proxy_set_header Range $slice_range;", "/", 1 << 16},
	} {
		for _, client := range []string{"HTTP/1.1", "TLS", "HTTP/2"} {
			t.Run(c.name+" to "+client, func(t *testing.T) {
				t.Parallel()
				confirmed := make(chan struct{})
				peer := streamPeer(t, c.peer, trickleHandler(t, confirmed))
				f := start(t, streamSite(own, client, "proxy_cache_path DIR/cache keys_zone=c:1m;", strings.ReplaceAll(c.conf, "PEER", peer)))
				response := f.stream(client, c.path)
				defer response.Body.Close()
				_, _ = io.CopyN(io.Discard, response.Body, c.skip)
				first := make([]byte, 6)
				if _, err := io.ReadFull(response.Body, first); err != nil || string(first) != "piece\n" {
					t.Errorf("%q %v\n%s", first, err, f.log)
				}
				close(confirmed)
				if rest, err := io.ReadAll(response.Body); response.ContentLength < 0 && (err != nil || !strings.HasSuffix(string(rest), "end\n")) {
					t.Errorf("the rest: %q %v", clip(string(rest)), err)
				}
			})
		}
	}
}

// streamPeer starts an upstream with the given protocol.
func streamPeer(t *testing.T, protocol string, serve http.HandlerFunc) string {
	t.Helper()
	switch protocol {
	case "http":
		s := httptest.NewServer(serve)
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	case "https":
		s := httptest.NewTLSServer(serve)
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	return newH2Peer(t, protocol == "h2", serve).String()
}

// streamSite returns a server block for a client that uses HTTP/1.1, TLS, or HTTP/2 over TLS.
func streamSite(own keyPair, client, http, location string) string {
	listen := "LISTEN ssl"
	if client == "HTTP/1.1" {
		listen = "LISTEN"
	}
	return http + " server { listen " + listen + "; http2 on; ssl_certificate " + own.cert +
		"; ssl_certificate_key " + own.key + "; location / { " + location + " } }"
}

// stream starts a request and returns the response with its body unread.
func (f *testProxy) stream(client, path string) *http.Response {
	f.t.Helper()
	scheme := "https"
	major := 1
	switch client {
	case "HTTP/1.1":
		scheme = "http"
	case "HTTP/2":
		major = 2
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: major == 2}
	f.t.Cleanup(transport.CloseIdleConnections)
	response, err := (&http.Client{Transport: transport, Timeout: 2 * testTimeout}).Get(scheme + "://" + f.addr + path)
	if err != nil {
		f.t.Fatal(err)
	}
	if response.ProtoMajor != major {
		f.t.Errorf("the response came over %s", response.Proto)
	}
	return response
}

// If the client disconnects while the upstream is streaming, the upstream connection is closed and the log shows what
// the client received.
func TestClientDisconnectsDuringStreaming(t *testing.T) {
	t.Parallel()
	own := newKeyPair(t, "front")
	for _, c := range []struct{ name, peer, conf, fields string }{
		{"buffered", "http", "proxy_pass http://PEER;", ""},
		{"unbuffered", "http", "proxy_pass http://PEER; proxy_buffering off;", ""},
		{"X-Accel-Buffering", "http", "proxy_pass http://PEER;", "no"},
		{"unbuffered, TLS", "https", "proxy_pass https://PEER; proxy_buffering off;", ""},
		{"unbuffered, HTTP/2", "h2c", "proxy_pass http://PEER; proxy_buffering off; proxy_http_version 2;", ""},
		{"gRPC", "h2c", "grpc_pass PEER;", ""},
		{"unbuffered before a cache", "http", "proxy_pass http://PEER; proxy_buffering off; proxy_cache c;", ""},
		{"client's end ignored", "http", "proxy_pass http://PEER; proxy_ignore_client_abort on;", ""},
	} {
		for _, client := range []string{"HTTP/1.1", "TLS", "HTTP/2"} {
			t.Run(c.name+" to "+client, func(t *testing.T) {
				t.Parallel()
				closed := make(chan struct{})
				peer := streamPeer(t, c.peer, func(w http.ResponseWriter, r *http.Request) {
					if c.fields != "" {
						w.Header().Set("X-Accel-Buffering", c.fields)
					}
					every := time.NewTicker(20 * time.Millisecond)
					defer every.Stop()
					for end := time.After(testTimeout); ; {
						_, _ = io.WriteString(w, "piece\n")
						w.(http.Flusher).Flush()
						select {
						case <-r.Context().Done():
							close(closed)
							return
						case <-end:
							return
						case <-every.C:
						}
					}
				})
				f := start(t, streamSite(own, client, "proxy_cache_path DIR/cache keys_zone=c:1m; log_format s '$status';",
					"access_log DIR/access.log s; "+strings.ReplaceAll(c.conf, "PEER", peer)))
				response := f.stream(client, "/")
				if _, err := io.ReadFull(response.Body, make([]byte, 6)); err != nil {
					t.Error(err)
				}
				_ = response.Body.Close()
				select {
				case <-closed:
				case <-time.After(testTimeout / 2):
					t.Errorf("the upstream connection was not closed\n%s", f.log)
				}
				if lines := lbtest.FileLog(f.dir+"/access.log").AwaitLines(t, 1); lines[0] != "200" {
					t.Errorf("logged as %s", lines)
				}
			})
		}
	}
}

// A request that waits for another request's cache fill also gets chunks as they arrive.
func TestChunksReachCacheWaiters(t *testing.T) {
	t.Parallel()
	own := newKeyPair(t, "front")
	for _, client := range []string{"HTTP/1.1", "TLS", "HTTP/2"} {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			confirmed := make(chan struct{})
			peer := streamPeer(t, "http", trickleHandler(t, confirmed))
			f := start(t, streamSite(own, client, "proxy_cache_path DIR/cache keys_zone=c:1m;",
				"proxy_pass http://"+peer+"; proxy_cache c; proxy_cache_lock on;"))
			for range 3 {
				response := f.stream(client, "/")
				defer response.Body.Close()
				if _, err := io.ReadFull(response.Body, make([]byte, 6)); err != nil {
					t.Errorf("%v\n%s", err, f.log)
				}
			}
			close(confirmed)
		})
	}
}

// The upstream sends each chunk only after the client received the previous one, so any buffering delay makes the test
// time out.
func TestLockstepStreaming(t *testing.T) {
	t.Parallel()
	const chunks, size = 200, 1000
	own := newKeyPair(t, "front")
	for _, conf := range []string{"", "proxy_buffering off;"} {
		for _, client := range []string{"HTTP/1.1", "TLS", "HTTP/2"} {
			t.Run(client+" "+conf, func(t *testing.T) {
				t.Parallel()
				got := make(chan struct{}, 1)
				peer := newPeer(t, func(c *rawConn) {
					c.readHeader()
					c.send("HTTP/1.1 200 OK\r\nContent-Length: " + strconv.Itoa(chunks*size) + "\r\n\r\n")
					for range chunks {
						c.send(strings.Repeat("x", size))
						<-got
					}
				})
				f := start(t, streamSite(own, client, "", "proxy_pass http://"+peer.String()+"; "+conf))
				response := f.stream(client, "/")
				defer response.Body.Close()
				defer close(got)
				end := time.Now().Add(testTimeout)
				for i := range chunks {
					if _, err := io.ReadFull(response.Body, make([]byte, size)); err != nil || time.Now().After(end) {
						t.Fatalf("%d chunks came, %v", i, err)
					}
					got <- struct{}{}
				}
			})
		}
	}
}
