package traffic

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// peakMemory returns a process's peak RSS in bytes; ResidentMemory returns its current RSS.
func peakMemory(t *testing.T, pid int) int { return harness.ProcessMemory(t, pid, "VmHWM") }

// zeros is an endless reader of zero bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// uploadMemoryGrowth sends a large body through weir over HTTP/2, with and without buffering, and returns the growth of
// weir's memory.
func uploadMemoryGrowth(t *testing.T, size int64) (grown int) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, err := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n, " ", err)
	}))
	t.Cleanup(server.Close)
	b := &harness.WeirProcess{Dir: program.PublicTempDir(t), Addr: harness.FreeAddress(t)}
	b.ReplaceConf(t, fmt.Sprintf(`error_log error.log; pid weir.pid; events {} http { access_log off; client_max_body_size 0;
		client_body_temp_path %s; server { listen %s; http2 on;
			location / { proxy_pass %s; } location /straight { proxy_request_buffering off; proxy_pass %[3]s; } } }`,
		filepath.Join(b.Dir, "body"), b.Addr, server.URL))
	b.Start(t)
	before := peakMemory(t, b.PID())
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	client := &http.Client{Transport: &http.Transport{Protocols: protocols}}
	defer client.CloseIdleConnections()
	for _, path := range []string{"/straight", "/"} {
		resp, err := client.Post("http://"+b.Addr+path, "application/octet-stream", io.LimitReader(zeros{}, size))
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if want := fmt.Sprint(size, " <nil>"); resp.ProtoMajor != 2 || strings.TrimSpace(string(body)) != want {
			t.Errorf("%s: %s %s, %q, want %q, %v", path, resp.Proto, resp.Status, body, want, err)
		}
	}
	return peakMemory(t, b.PID()) - before
}

// maxUploadMemory is the memory budget for an upload of any size.
const maxUploadMemory = 24 << 20

// TestUploadTakesLittleMemory sends a body several times larger than the memory budget.
func TestUploadTakesLittleMemory(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	grown := uploadMemoryGrowth(t, 6*maxUploadMemory)
	t.Logf("%.1f MB", float64(grown)/(1<<20))
	if grown > maxUploadMemory {
		t.Errorf("an upload of %d MB used %d MB of memory", 6*maxUploadMemory>>20, grown>>20)
	}
}

// TestMeasureUpload sends 1 GB.
func TestMeasureUpload(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	grown := uploadMemoryGrowth(t, 1<<30)
	if grown > maxUploadMemory {
		t.Errorf("an upload used %d MB of memory", grown>>20)
	}
	measured.Record(t, "1 GB upload over HTTP/2, buffered and unbuffered", 2, fmt.Sprintf("weir's memory grew by %.1f MB", float64(grown)/(1<<20)))
}
