package guides

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
)

const (
	// backendDelay is how long a request takes. Users do not pause, so each has a request in flight at every step.
	backendDelay = 100 * time.Millisecond
	usersPerPath = 6
	// eventsPath has a response that never ends and has no data, like a quiet WebSocket.
	eventsPath = "/events"
	// requestsPerConnection limits a kept connection to five seconds. A node that stops would serve it for half a minute.
	requestsPerConnection = 50
)

// startSessionBackends starts the guides' two servers. Each knows only its own sessions, and replies whether a request had one.
func startSessionBackends(t *testing.T, n *network.Network) {
	t.Helper()
	for i := range 2 {
		host := n.Host(fmt.Sprint("app", i+1), fmt.Sprint("192.168.33.", 11+i))
		l, err := host.Listen("tcp", ":8080")
		if err != nil {
			t.Fatal(err)
		}
		server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == eventsPath {
				_ = http.NewResponseController(w).Flush() // a failure ends the context
				<-r.Context().Done()
				return
			}
			<-time.After(backendDelay)
			session, err := r.Cookie("JSESSIONID")
			isLoggedIn := err == nil && session.Value == host.Name
			if !isLoggedIn {
				http.SetCookie(w, &http.Cookie{Name: "JSESSIONID", Value: host.Name, Path: "/"})
			}
			fmt.Fprint(w, isLoggedIn)
		})}
		go server.Serve(l) //nolint:errcheck // it ends with the test
		t.Cleanup(func() { server.Close() })
	}
}

// users send requests to pairAddress until the test ends.
type users struct {
	t        *testing.T
	finished []atomic.Int64 // the number of requests of each user

	mu       sync.Mutex
	failures []string
	logouts  []string
	slowest  time.Duration
}

// startUsers logs users in at each path. A third of them keep their connections, like browsers. The others connect for each request,
// which is never retried.
func startUsers(t *testing.T, from *network.Host, paths ...string) *users {
	t.Helper()
	u := &users{t: t, finished: make([]atomic.Int64, len(paths)*usersPerPath)}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i := range u.finished {
		client := newUserClient(from, net.IPv4(10, 99, byte(i), 1), i%3 == 0)
		url := "http://" + pairAddress + paths[i/usersPerPath]
		running.Go(func() {
			defer client.CloseIdleConnections()
			for t.Context().Err() == nil {
				u.request(client, url, u.finished[i].Load() == 0)
				count := u.finished[i].Add(1)
				if count%requestsPerConnection == 0 {
					client.CloseIdleConnections()
				}
			}
		})
	}
	u.awaitRequests(1)
	return u
}

func newUserClient(from *network.Host, source net.IP, keepsConnections bool) *http.Client {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}}
	dial := func(ctx context.Context, protocol, addr string) (conn net.Conn, err error) {
		err = from.InNamespace(func() error {
			conn, err = dialer.DialContext(ctx, protocol, addr)
			return err
		})
		return conn, err
	}
	jar, _ := cookiejar.New(nil) // it never fails
	return &http.Client{Jar: jar, Timeout: harness.Timeout, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: !keepsConnections}}
}

func (u *users) request(client *http.Client, url string, isFirst bool) {
	startTime := time.Now()
	body, err := getBody(client, url)
	took := time.Since(startTime)
	if err != nil {
		<-time.After(backendDelay) // a refused connection returns at once
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.slowest = max(u.slowest, took)
	at := startTime.Format("15:04:05.000")
	switch {
	case err != nil:
		u.failures = append(u.failures, fmt.Sprintf("%s, after %v: %v", at, took, err))
	case body != "true" && !isFirst:
		u.logouts = append(u.logouts, at+": "+url)
	}
}

func getBody(client *http.Client, url string) (string, error) {
	response, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", url, response.Status)
	}
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

// awaitRequests waits until each user has finished the request in flight, and count more.
func (u *users) awaitRequests(count int64) {
	var targets []int64
	for i := range u.finished {
		targets = append(targets, u.finished[i].Load()+1+count)
	}
	for i, target := range targets {
		for u.finished[i].Load() < target { // the client's timeout bounds this
			<-time.After(backendDelay / 10)
		}
	}
}

// checkNoFailures checks the requests since its last call.
func (u *users) checkNoFailures() {
	u.t.Helper()
	u.awaitRequests(1)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.t.Logf("the slowest request took %v", u.slowest)
	for _, failure := range u.failures {
		u.t.Errorf("a request failed at %s", failure)
	}
	u.failures = nil
	u.slowest = 0
}

func (u *users) checkNoLogouts() {
	u.t.Helper()
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, logout := range u.logouts {
		u.t.Errorf("a user was logged out at %s", logout)
	}
}
