package traffic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/tick"
)

const (
	clicksPerVisit  = 3
	maxUserPause    = time.Second
	responseTimeout = 30 * time.Second
	// pageLoadTime follows the login. Nodes apply a change of a server milliseconds apart, which a client on loopback could outrun.
	pageLoadTime = 200 * time.Millisecond
)

var errLoginLost = errors.New("the login is lost")

// siteUsers is the users of one site. Each logs in, clicks with pauses and logs out, and is then replaced by a new one.
type siteUsers struct {
	host     string
	pickNode func() (addr string)
	visiting sync.Map // its keys are a channel for each visit in progress, which is closed at its end

	mu          sync.Mutex
	visitsByPID map[string]int // complete visits, by backend process
	failures    []error
}

// run makes one visit after the other until ctx is done.
func (g *siteUsers) run(ctx context.Context) {
	tick.Sleep(ctx, rand.N(clicksPerVisit*maxUserPause))
	for ctx.Err() == nil {
		u := &pausingUser{group: g, id: rand.Int(), lastResponseAt: time.Now()}
		ended := make(chan struct{})
		g.visiting.Store(ended, nil)
		err := u.visit(ctx)
		g.mu.Lock()
		if err == nil {
			g.visitsByPID[u.backendPID]++
		} else if ctx.Err() == nil {
			g.failures = append(g.failures, fmt.Errorf("%s: a user of PID %s, on node %s after %v without a response: %w",
				time.Now().Format(time.StampMilli), u.backendPID, u.lastNode, u.lastSilence.Round(time.Millisecond), err))
		}
		g.mu.Unlock()
		g.visiting.Delete(ended)
		close(ended)
		if err != nil {
			tick.Sleep(ctx, maxUserPause)
		}
	}
}

// visitsInProgress returns a channel for each visit, which is closed when its result is recorded.
func (g *siteUsers) visitsInProgress() (list []chan struct{}) {
	for ended := range g.visiting.Range {
		list = append(list, ended.(chan struct{}))
	}
	return list
}

func (g *siteUsers) visitsOn(pid int) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.visitsByPID[strconv.Itoa(pid)]
}

// takeFailures returns the failures since its last call.
func (g *siteUsers) takeFailures() []error {
	g.mu.Lock()
	defer g.mu.Unlock()
	failures := g.failures
	g.failures = nil
	return failures
}

// pausingUser is a browser with its own cookies and connections.
type pausingUser struct {
	group      *siteUsers
	id         int
	transport  http.Transport
	client     http.Client
	backendPID string
	timeout    *time.Timer // fails the visit; each request resets it

	// These describe a failure.
	lastNode       string
	lastResponseAt time.Time
	lastSilence    time.Duration
}

// RoundTrip sends each request to a random node.
func (u *pausingUser) RoundTrip(req *http.Request) (*http.Response, error) {
	u.timeout.Reset(responseTimeout)
	u.lastNode = u.group.pickNode()
	req = req.Clone(req.Context())
	req.URL.Host = u.lastNode
	resp, err := u.transport.RoundTrip(req)
	u.lastSilence = time.Since(u.lastResponseAt)
	u.lastResponseAt = time.Now()
	return resp, err
}

func (u *pausingUser) visit(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	u.timeout = time.AfterFunc(responseTimeout, cancel)
	defer u.timeout.Stop()
	defer u.transport.CloseIdleConnections()
	u.client.Transport = u
	u.client.Jar, err = cookiejar.New(nil)
	if err != nil {
		return err
	}
	u.backendPID, err = u.post(ctx, "/login")
	if err != nil {
		return err
	}
	tick.Sleep(ctx, pageLoadTime)
	chat, err := u.openChat(ctx)
	if err != nil {
		return fmt.Errorf("opening socket.io: %w", err)
	}
	for click := 1; click <= clicksPerVisit; click++ {
		u.pause(ctx)
		if _, err := u.post(ctx, "/click"); err != nil {
			return err
		}
		if chat == nil {
			continue
		}
		if err := chat.sendMessage(ctx, u.backendPID, click); err != nil {
			return fmt.Errorf("socket.io: %w", err)
		}
	}
	if chat != nil && chat.webSocket != nil {
		chat.webSocket.Close() // so that a server's last user has nothing in flight during its last pause
	}
	u.pause(ctx)
	_, err = u.post(ctx, "/logout")
	return err
}

func (u *pausingUser) pause(ctx context.Context) {
	tick.Sleep(ctx, maxUserPause-rand.N(maxUserPause/2))
}

// openChat gives one user in six a socket.io session that polls, and another one a session on a WebSocket. It returns nil for the rest.
func (u *pausingUser) openChat(ctx context.Context) (*socketIOClient, error) {
	const polls, upgrades = 0, 1
	kind := u.id % 6
	if kind != polls && kind != upgrades {
		return nil, nil
	}
	chat := &socketIOClient{http: &u.client, base: "http://" + u.group.host + "/socket.io/?EIO=4&transport=polling"}
	_, err := chat.open(ctx)
	if err == nil && kind == upgrades {
		err = chat.upgrade(ctx)
	}
	return chat, err
}

// post returns the response's body. Neither net/http nor weir repeats a POST that was sent, so no retry hides a failure.
func (u *pausingUser) post(ctx context.Context, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+u.group.host+path, strings.NewReader("a=b"))
	if err != nil {
		return "", err
	}
	resp, err := u.client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	switch resp.StatusCode {
	case http.StatusOK:
		return string(body), err
	case http.StatusUnauthorized:
		return "", fmt.Errorf("%s reached PID %s: %w", path, body, errLoginLost)
	}
	return "", fmt.Errorf("%s: %s", path, resp.Status)
}
