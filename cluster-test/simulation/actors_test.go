package simulation

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/tick"
)

// repeatInBackground calls act with pauses, until stop is called. stop waits for the last call, and may be called twice.
func repeatInBackground(pause time.Duration, act func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for tick.Sleep(ctx, pause) {
			act()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// checkCommandResult runs a weir command, and returns an error unless it has the exit code and prints the text.
func checkCommandResult(n *nodetest.Node, wantCode int, want string, args ...string) error {
	if code, out := n.Run(args...); code != wantCode || !strings.Contains(out, want) {
		return fmt.Errorf("weir %s on %s: exit code %d, want %d and %q:\n%s", strings.Join(args, " "), n, code, wantCode, want, out)
	}
	return nil
}

// awaitTextInStatus waits until "weir status" prints a text.
func awaitTextInStatus(c *nodetest.Cluster, n *nodetest.Node, want string) {
	c.T.Helper()
	c.Await("the status "+strconv.Quote(want), func() error {
		if _, out := n.Run("status"); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// addServerLines starts backends, and returns their server directives.
func addServerLines(c *nodetest.Cluster, names ...string) (lines string) {
	for _, name := range names {
		lines += "server " + c.AddBackend(name).Addr + "; "
	}
	return lines
}
