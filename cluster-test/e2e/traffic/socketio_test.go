package traffic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testtier"
)

// socketIOClient is a client of socket.io's polling transport, version 4. Each message is a separate request, and all
// must reach the server that handled the first.
type socketIOClient struct {
	http *http.Client
	base string // includes the session ID once there is one
}

func newSocketIOClient(addr string) (*socketIOClient, error) {
	jar, err := cookiejar.New(nil)
	return &socketIOClient{
		http: &http.Client{Jar: jar, Timeout: harness.Timeout, Transport: &http.Transport{MaxIdleConnsPerHost: 1}},
		base: "http://" + addr + "/socket.io/?EIO=4&transport=polling",
	}, err
}

// exchange sends one request, a POST if there is a body.
func (k *socketIOClient) exchange(ctx context.Context, body string) (string, error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, k.base, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	resp, err := k.http.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, text)
	}
	return string(text), err
}

// open starts a session, joins the default namespace and returns the server's name.
func (k *socketIOClient) open(ctx context.Context) (server string, err error) {
	text, err := k.exchange(ctx, "")
	if err != nil {
		return "", err
	}
	var session struct{ Sid string }
	if err := json.Unmarshal([]byte(strings.TrimPrefix(text, "0")), &session); err != nil || session.Sid == "" {
		return "", fmt.Errorf("the session begins with %q: %w", text, err)
	}
	k.base += "&sid=" + session.Sid
	if _, err := k.exchange(ctx, "40"); err != nil {
		return "", err
	}
	words, err := k.await(ctx, "welcome")
	if err != nil {
		return "", err
	}
	return fmt.Sprint(words[1]), nil
}

// await polls until an event arrives, responding to pings meanwhile.
func (k *socketIOClient) await(ctx context.Context, event string) ([]any, error) {
	for range 20 {
		text, err := k.exchange(ctx, "")
		if err != nil {
			return nil, err
		}
		for packet := range strings.SplitSeq(text, "\x1e") {
			if packet == "2" {
				if _, err := k.exchange(ctx, "3"); err != nil {
					return nil, err
				}
			}
			var words []any
			if payload, ok := strings.CutPrefix(packet, "42"); ok && json.Unmarshal([]byte(payload), &words) == nil && words[0] == event {
				return words, nil
			}
		}
	}
	return nil, errors.New("no event " + event)
}

// sendMessage sends a message and checks the server's response.
func (k *socketIOClient) sendMessage(ctx context.Context, server string, n int) error {
	if _, err := k.exchange(ctx, fmt.Sprintf(`42["say","hello %d"]`, n)); err != nil {
		return err
	}
	words, err := k.await(ctx, "said")
	if err != nil {
		return err
	}
	if got, want := fmt.Sprint(words), fmt.Sprintf("[said %s %d hello %d]", server, n, n); got != want {
		return fmt.Errorf("answered %s, not %s", got, want)
	}
	return nil
}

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
