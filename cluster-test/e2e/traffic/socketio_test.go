package traffic

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// runChat runs one session with several messages.
func runChat(ctx context.Context, addr string, messages int) error {
	k, err := newSocketIOClient(addr)
	if err != nil {
		return err
	}
	defer k.http.CloseIdleConnections()
	server, err := k.open(ctx)
	for n := 1; err == nil && n <= messages; n++ {
		err = k.sendMessage(ctx, server, n)
	}
	return err
}

// TestSocketIOStickySessions checks that socket.io polling sessions work with sticky sessions, across a reload, and
// break without them.
func TestSocketIOStickySessions(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := filepath.Join(harness.RepoRoot, "examples", "chat")
	program.RequireNodeModules(t, dir)
	f := startBackendSet(t, dir+"/server.js", 3, 2)
	ended := make(chan error)
	const talkers = 10
	for range talkers {
		go func() { ended <- runChat(t.Context(), f.Addr, 5) }()
	}
	f.servers[2].listed = true
	f.reload()
	for range talkers {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	f.noSticky = true
	f.reload()
	broken := 0
	for range talkers {
		if err := runChat(t.Context(), f.Addr, 5); err != nil && strings.Contains(err.Error(), "Session ID unknown") {
			broken++
		} else if err != nil {
			t.Error(err)
		}
	}
	if broken == 0 {
		t.Error("no session breaks without stickiness, so the test proves nothing")
	}
}
