package clustering

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/tick"
)

// TestLocalCheckOutlastsUpgrade runs a check through the privileged process. The file that it tests is hidden from the serving process.
func TestLocalCheckOutlastsUpgrade(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	c := harness.NewCluster(t, 2)
	n := c.Nodes[1]
	private := t.TempDir()
	marker := filepath.Join(private, "maintenance")
	if err := errors.Join(os.Chmod(private, 0o700), os.Chmod(filepath.Dir(c.Dir), 0o755)); err != nil {
		t.Fatal(err)
	}
	probeAddr := loopback.FreeAddr(t)
	c.UseDefaultUser()
	n.MainConf = "local_check /usr/bin/test ! -e " + marker + " interval=200ms;"
	n.Servers = fmt.Sprintf(" server { listen %s; location / { ready; } }", probeAddr)
	c.WriteConf("upstream app { server " + harness.StartNamedBackend(t, "app") + "; }")
	c.Start()

	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: harness.Timeout}
	checkStatus := func(want int) error {
		response, err := client.Get("http://" + probeAddr.String())
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != want {
			return fmt.Errorf("a probe has got %s, want %d", response.Status, want)
		}
		return nil
	}
	// upgrade probes on new connections, which reach the new process as soon as it accepts.
	upgrade := func(want int, watch string) {
		c.Await("the readiness", func() error { return checkStatus(want) })
		ctx, cancel := context.WithCancel(t.Context())
		var probes sync.WaitGroup
		defer probes.Wait()
		defer cancel()
		probes.Go(func() {
			for tick.Sleep(ctx, 5*time.Millisecond) {
				if err := checkStatus(want); err != nil {
					t.Error(err)
					return
				}
			}
		})
		n.CLI("upgrade", "--watch", watch)
		n.AdoptNewProcess()
	}
	upgrade(http.StatusOK, "500ms")
	harness.WriteTree(t, private, map[string]string{"maintenance": ""})
	upgrade(http.StatusServiceUnavailable, "4s") // outlasts the time in which a new process revises nothing
	if err := os.Remove(marker); err != nil {
		t.Fatal(err)
	}
	c.Await("the recovery", func() error { return checkStatus(http.StatusOK) })
}
