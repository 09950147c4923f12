package traffic

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

const (
	keepaliveClients = 64
	webSockets       = 50
	reloadEvery      = 200 * time.Millisecond
)

// traffic collects the results of clients until they are stopped.
type traffic struct {
	requests, echoes atomic.Int64
	generation       atomic.Int64 // the newest seen

	mu       sync.Mutex
	failures []string
}

func (tr *traffic) recordFailure(format string, args ...any) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.failures = append(tr.failures, fmt.Sprintf(format, args...))
}

// keepalive sends sequential requests on one connection, which must never be closed.
func (tr *traffic) keepalive(ctx context.Context, addr string, client int) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		tr.recordFailure("client %d: %v", client, err)
		return
	}
	defer conn.Close()
	r := bufio.NewReader(conn)
	for n := 0; ctx.Err() == nil; n++ {
		conn.SetDeadline(time.Now().Add(harness.Timeout))
		if _, err := io.WriteString(conn, "GET /webapp/health HTTP/1.1\r\nHost: weir\r\n\r\n"); err != nil {
			tr.recordFailure("client %d, request %d: %v", client, n, err)
			return
		}
		resp, err := http.ReadResponse(r, nil)
		if err != nil {
			tr.recordFailure("client %d, request %d: %v", client, n, err)
			return
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK || !strings.HasPrefix(string(body), "ok ") || resp.Close {
			tr.recordFailure("client %d, request %d: %s %q close=%v %v", client, n, resp.Status, body, resp.Close, err)
			return
		}
		tr.requests.Add(1)
		tr.recordGeneration(resp.Header.Get("X-Generation"))
	}
}

// recordGeneration tracks the newest generation seen.
func (tr *traffic) recordGeneration(field string) {
	var n int64
	if _, err := fmt.Sscan(field, &n); err != nil {
		tr.recordFailure("X-Generation %q: %v", field, err)
		return
	}
	for old := tr.generation.Load(); n > old && !tr.generation.CompareAndSwap(old, n); old = tr.generation.Load() {
	}
}

// echo sends sequential messages over one WebSocket.
func (tr *traffic) echo(ctx context.Context, addr string, client int) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		tr.recordFailure("socket %d: %v", client, err)
		return
	}
	defer conn.Close()
	socket, err := harness.OpenTunnel(conn)
	if err != nil {
		tr.recordFailure("socket %d: %v", client, err)
		return
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := socket.Echo(); err != nil {
			tr.recordFailure("socket %d: %v", client, err)
			return
		}
		tr.echoes.Add(1)
	}
}

// reloadUnderTraffic reloads repeatedly for d, fails the test on any loss, and returns a summary.
func reloadUnderTraffic(t *testing.T, d time.Duration) (stats string) {
	b := harness.StartWeirProcess(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var tr traffic
	var clients sync.WaitGroup
	for i := range keepaliveClients {
		clients.Go(func() { tr.keepalive(ctx, b.Addr, i) })
	}
	for i := range webSockets {
		clients.Go(func() { tr.echo(ctx, b.Addr, i) })
	}
	reloads := 0
	tick := time.NewTicker(reloadEvery)
	defer tick.Stop()
	for end := time.Now().Add(d); time.Now().Before(end); {
		<-tick.C
		reloads++
		b.WriteGeneration(t, reloads)
		b.Signal(syscall.SIGHUP)
	}
	err := b.AwaitReady(ctx, harness.Timeout, func() error {
		if seen := tr.generation.Load(); seen != int64(reloads) {
			return fmt.Errorf("generation %d of %d is seen", seen, reloads)
		}
		if requests, echoes := tr.requests.Load(), tr.echoes.Load(); requests < keepaliveClients || echoes < webSockets {
			return fmt.Errorf("only %d requests and %d echoes", requests, echoes)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	cancel()
	clients.Wait()
	for i, lost := range tr.failures {
		if i < 10 {
			t.Error("lost:", lost)
		}
	}
	if len(tr.failures) > 0 {
		t.Errorf("%d lost; %d requests, %d echoes, %d reloads%s", len(tr.failures), tr.requests.Load(), tr.echoes.Load(), reloads,
			process.LastLines(filepath.Join(b.Dir, "error.log"), 5))
	}
	stats = fmt.Sprintf("%d reloads in %v, %d requests over %d connections and %d echoes over %d WebSockets: %d lost",
		reloads, d, tr.requests.Load(), keepaliveClients, tr.echoes.Load(), webSockets, len(tr.failures))
	t.Log(stats)
	awaitOldGenerationsClosed(b, t)
	return stats
}

// awaitOldGenerationsClosed waits for the notice that each old generation logs after its last request. Reload signals
// that arrive during a reload are coalesced into one generation.
func awaitOldGenerationsClosed(b *harness.WeirProcess, t *testing.T) {
	t.Helper()
	err := b.AwaitReady(t.Context(), harness.Timeout, func() error {
		text, err := os.ReadFile(filepath.Join(b.Dir, "error.log"))
		if err != nil {
			return err
		}
		// The first generation logs no start notice, so each such notice implies one old generation.
		old := strings.Count(string(text), "configuration reloaded: ")
		if n := strings.Count(string(text), "exited with code 0"); n != old || old == 0 {
			return fmt.Errorf("%d of %d old generations have ended", n, old)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// TestReloadLosesNothing checks that reloads drop no request, keepalive connection or WebSocket.
func TestReloadLosesNothing(t *testing.T) {
	t.Parallel()
	reloadUnderTraffic(t, 2*time.Second)
}

// TestMeasureReloads runs TestReloadLosesNothing for 30 seconds.
func TestMeasureReloads(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	measured.Record(t, "reloads under traffic", 1, reloadUnderTraffic(t, 30*time.Second))
}
