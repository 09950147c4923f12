package machines

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/tick"
)

// TestPowerCutLosesNoAcknowledgedChange cuts the power of all nodes while each of them takes changes. The second cut hits the files that
// the nodes have recovered after the first.
func TestPowerCutLosesNoAcknowledgedChange(t *testing.T) {
	c := startCluster(t)
	users := c.logIn(c.client, virtualIP)
	changes := &changeLog{cluster: c}
	for round := range 2 {
		version := fmt.Sprint("version", round)
		c.apply(siteWithAPI(t, version))
		changes.writeDuring(func() {
			changes.awaitMore(30)
			for _, m := range c.nodes {
				m.run("echo text >" + version)
			}
			changes.awaitMore(1)
			powerOff(c.nodes...)
		})

		powerOn(c.nodes...)
		c.awaitHealthy()
		users.awaitServed()
		users.checkServedByEachNode()
		for _, m := range c.nodes {
			changes.checkKept(m, version)
		}
		lostFile := func(m *machine) bool { return m.run("test -s "+version+" || echo lost") == "lost" }
		if !slices.ContainsFunc(c.nodes, lostFile) {
			t.Error("all nodes have kept a file that was not synced, so the power cut proves nothing")
		}
	}
}

// siteWithAPI returns the guide's site with things to change, and the API to do so. /version responds with version.
func siteWithAPI(t *testing.T, version string) string {
	return strings.Replace(guideSite(t), "server {", `
		keyval_zone zone=pairs:1m sync;
		upstream spare { zone spare 1m; }
		server {
			location /api { api write=on; }
			location = /version { return 200 '"`+version+`"'; }`, 1)
}

// The collections of the API to which the test adds.
const (
	keysPath    = "/api/9/http/keyvals/pairs"
	serversPath = "/api/9/http/upstreams/spare/servers"
)

// A changeLog makes changes and records those that a node has acknowledged.
type changeLog struct {
	*cluster

	mu           sync.Mutex
	sent         int
	acknowledged []string // keys and servers, in quotes
	lastError    error
}

// writeDuring sends changes through all nodes while do runs.
func (l *changeLog) writeDuring(do func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for _, m := range l.nodes {
		writers.Go(func() {
			for tick.Sleep(ctx, 50*time.Millisecond) {
				l.write(ctx, m)
			}
		})
	}
	do()
}

// write adds a key or a server through a node.
func (l *changeLog) write(ctx context.Context, m *machine) {
	l.mu.Lock()
	l.sent++
	id := l.sent
	l.mu.Unlock()

	path := keysPath
	name := fmt.Sprintf(`"key%d"`, id)
	body := "{" + name + `: "value"}`
	if id%4 == 0 {
		path = serversPath
		name = fmt.Sprintf(`"192.168.33.11:%d"`, 10000+id)
		body = `{"server": ` + name + `, "down": true}`
	}
	err := l.post(ctx, m, path, body)

	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.lastError = err
		return
	}
	l.acknowledged = append(l.acknowledged, name)
}

func (l *changeLog) post(ctx context.Context, m *machine, path, body string) error {
	req, err := http.NewRequestWithContext(ctx, "POST", "http://shop.test"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := newBrowser(l.client, m.address(), nil).Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusCreated {
		return fmt.Errorf("POST %s: %s", path, resp.Status)
	}
	return nil
}

// awaitMore waits for n further acknowledgments.
func (l *changeLog) awaitMore(n int) {
	l.t.Helper()
	l.mu.Lock()
	want := len(l.acknowledged) + n
	l.mu.Unlock()
	l.await("changes", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.acknowledged) < want {
			return fmt.Errorf("%d of %d are acknowledged; last error: %v", len(l.acknowledged), want, l.lastError)
		}
		return nil
	})
}

// checkKept checks that a node serves a version of the site, and has all acknowledged changes.
func (l *changeLog) checkKept(m *machine, version string) {
	l.t.Helper()
	l.await(fmt.Sprintf("%d changes on %s", len(l.acknowledged), m.name), func() error {
		state := ""
		for _, path := range []string{"/version", keysPath, serversPath} {
			body, err := harness.GetBody(l.t.Context(), newBrowser(l.client, m.address(), nil), "http://shop.test"+path)
			if err != nil {
				return fmt.Errorf("GET %s: %w", path, err)
			}
			state += body
		}
		return harness.ContainsAll(state, append([]string{`"` + version + `"`}, l.acknowledged...)...)
	})
}
