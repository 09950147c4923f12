package guides

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestChecksAndMonitoringChangeNoResponse sends the same generated requests through the README's file and each example, and through a
// copy without health checks and monitoring.
func TestChecksAndMonitoringChangeNoResponse(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	backend := httptest.NewServer(http.HandlerFunc(serveGenerated))
	defer backend.Close()
	dir := t.TempDir()
	harness.WriteGuideCert(t, dir)

	var all sync.WaitGroup // most of the time is spent waiting, so -parallel must not limit these
	for name, blocks := range proxyExamples(t) {
		all.Go(func() {
			t.Run(name, func(t *testing.T) { compareWithPlainCopy(t, blocks, backend.Listener.Addr().String(), dir) })
		})
	}
	all.Wait()
}

func compareWithPlainCopy(t *testing.T, example []*config.Directive, backend, certDir string) {
	whole := localCopy{backend: backend, certDir: certDir, cacheDir: t.TempDir()}.of(example, "")
	plain := localCopy{backend: backend, certDir: certDir, cacheDir: t.TempDir(), isPlain: true}.of(example, "")
	requests := generateRequests(routesOf(plain), longestCheckTimeout(t, whole)+500*time.Millisecond)

	var all sync.WaitGroup
	got := sendAll(&all, lbtest.Start(t, string(config.AppendDirectives(nil, whole, false))), requests)
	want := sendAll(&all, lbtest.Start(t, string(config.AppendDirectives(nil, plain, false))), requests)
	all.Wait()

	slowAndServed := 0
	for i, r := range requests {
		if got[i] != want[i] {
			t.Errorf("%+v:\ngot  %s\nwant %s", r, got[i], want[i])
		}
		if r.pauseAt != "" && strings.HasPrefix(want[i], "200 ") {
			slowAndServed++
		}
	}
	if slowAndServed == 0 {
		t.Errorf("the backend has served no slow request: %q", want)
	}
}

// generatedRequest is a request that tells the backend how to respond.
type generatedRequest struct {
	route
	method           string
	upload, download int
	status           int
	pauseAt          string // before the backend reads the "upload", or writes the "header" or the second half of the "body"
	pause            time.Duration
}

// generateRequests returns requests with each kind of pause for each route.
func generateRequests(routes []route, pause time.Duration) (list []generatedRequest) {
	random := rand.New(rand.NewPCG(1, 2))
	size := func() int { return random.IntN(1 << random.IntN(20)) }
	for _, to := range routes {
		for _, pauseAt := range []string{"", "", "", "upload", "header", "header", "body", "body"} {
			r := generatedRequest{route: to, method: http.MethodGet, download: size(), status: http.StatusOK, pauseAt: pauseAt, pause: pause}
			if pauseAt == "upload" || random.IntN(2) == 0 {
				r.method = []string{http.MethodPost, http.MethodPut}[random.IntN(2)]
				r.upload = size()
			}
			switch pauseAt {
			case "":
				r.status = []int{http.StatusOK, http.StatusNotFound, http.StatusInternalServerError}[random.IntN(3)]
			case "body":
				r.download += 2 << 20
			}
			list = append(list, r)
		}
	}
	return list
}

// serveGenerated responds to a generatedRequest with what it has received, and to any other request as the health checks expect.
func serveGenerated(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	w.Header().Set("Content-Type", "text/html")
	status, err := strconv.Atoi(query.Get("status"))
	if err != nil {
		fmt.Fprint(w, "Hello world")
		return
	}
	download, _ := strconv.Atoi(query.Get("download"))
	pause, _ := time.ParseDuration(query.Get("pause"))
	pauseAt := func(step string) {
		if step == query.Get("at") {
			time.Sleep(pause) // simulated work
		}
	}

	pauseAt("upload")
	upload, _ := io.Copy(io.Discard, r.Body)
	pauseAt("header")
	w.Header().Set("X-Received", fmt.Sprint(r.Method, r.RequestURI, r.Proto, r.Host, r.Header, upload))
	w.WriteHeader(status)
	half := bytes.Repeat([]byte("x"), download/2)
	_, _ = w.Write(half)
	_ = http.NewResponseController(w).Flush()
	pauseAt("body")
	_, _ = w.Write(half)
}

// sendAll sends the requests at once. The results are complete when all has ended.
func sendAll(all *sync.WaitGroup, b *lbtest.Balancer, requests []generatedRequest) []string {
	results := make([]string, len(requests))
	for i, r := range requests {
		addr := b.Addr(r.listen)
		all.Go(func() { results[i] = r.send(addr, i) })
	}
	return results
}

// send describes the response, without the values that differ between two balancers.
func (r generatedRequest) send(addr string, id int) string {
	ctx, cancel := context.WithTimeout(context.Background(), r.pause+lbtest.Timeout)
	defer cancel()
	url := fmt.Sprintf("%s://example.com%s?id=%d&status=%d&download=%d&at=%s&pause=%s", r.scheme, r.path, id, r.status, r.download, r.pauseAt, r.pause)
	request, err := http.NewRequestWithContext(ctx, r.method, url, bytes.NewReader(make([]byte, r.upload)))
	if err != nil {
		return err.Error()
	}
	transport := http.Transport{
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", addr) },
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	cookies := len(response.Cookies())
	response.Header.Del("Date")
	response.Header.Del("Set-Cookie")
	return fmt.Sprintf("%s %v, %d cookies, %d bytes %x, error %v", response.Status, response.Header, cookies, len(body), sha256.Sum256(body), err)
}
