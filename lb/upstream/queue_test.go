package upstream

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// queueFixture runs requests that wait for the peers of one upstream, on a fake clock.
type queueFixture struct {
	t        *testing.T
	start    time.Time
	upstream *Upstream
	table    Table
	queue    QueueConfig

	mu     sync.Mutex
	events []string
	args   map[string]*PickArgs // of requests that have a peer
}

// newQueueFixture sets up an upstream with the given queue and servers.
func newQueueFixture(t *testing.T, q QueueConfig, servers ...Server) *queueFixture {
	w := &queueFixture{t: t, start: time.Now(), queue: q, args: map[string]*PickArgs{}}
	w.table.Now = w.now
	w.upstream = commit(t, &w.table, Config{Key: "u", Queue: q, Servers: servers, AllowNoServers: true})
	return w
}

func (w *queueFixture) now() int64 { return int64(time.Since(w.start)) + int64(1000*time.Second) }

// startRequest starts a request, which queues if necessary.
func (w *queueFixture) startRequest(name string, canceled <-chan struct{}) {
	a := &PickArgs{Now: w.now()}
	go w.pick(name, a, canceled)
	synctest.Wait()
}

func (w *queueFixture) pick(name string, a *PickArgs, canceled <-chan struct{}) {
	peer, err := w.upstream.Pool().Pick(a)
	if err != nil {
		peer, _, err = WaitForPeer(a, WaitOptions{Pool: w.upstream.PoolPointer(), Now: w.now, Done: canceled})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.events = append(w.events, fmt.Sprintf("%s: %v", name, err))
		return
	}
	w.args[name] = a
	w.events = append(w.events, name+" "+peer.ServerName)
}

func (w *queueFixture) argsOf(name string) *PickArgs {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.args[name]
}

// endRequest finishes a request that has a peer.
func (w *queueFixture) endRequest(name string, failed bool) {
	w.mu.Lock()
	a := w.args[name]
	delete(w.args, name)
	w.mu.Unlock()
	w.upstream.Pool().Release(a, AttemptOutcome{Now: w.now(), Status: 200, HeaderTime: -1, Failed: failed})
	synctest.Wait()
}

// expect checks the events since the last call.
func (w *queueFixture) expect(want ...string) {
	w.t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(w.events, want) {
		w.t.Errorf("got %q, want %q", strings.Join(w.events, "; "), strings.Join(want, "; "))
	}
	w.events = nil
}

// serverWithMaxConns returns a server with max_conns=n.
func serverWithMaxConns(name string, n int) Server {
	s := parseServerLine(name)
	s.MaxConns = n
	return s
}

var queueOfFive = QueueConfig{MaxLength: 5, Timeout: time.Minute}

func TestQueueIsFIFO(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newQueueFixture(t, queueOfFive, serverWithMaxConns("10.0.0.1:80", 1))
		for _, name := range []string{"a", "b", "c", "d"} {
			w.startRequest(name, nil)
		}
		w.expect("a 10.0.0.1:80")
		for i, name := range []string{"a", "b", "c"} {
			w.endRequest(name, false)
			w.expect(string(rune('b'+i)) + " 10.0.0.1:80")
		}
		if n := w.upstream.Pool().QueueLen(); n != 0 {
			t.Errorf("%d in the queue", n)
		}
	})
}

// A new request does not overtake queued ones, even if a peer has just become free.
func TestNewRequestDoesNotOvertakeQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newQueueFixture(t, queueOfFive, serverWithMaxConns("10.0.0.1:80", 1))
		w.startRequest("a", nil)
		w.startRequest("b", nil)
		w.expect("a 10.0.0.1:80")
		pool := w.upstream.Pool()
		pool.shared.mu.Lock()
		pool.shared.queue.first.wake = make(chan struct{}, 1) // b misses the wakeup
		pool.shared.mu.Unlock()
		w.endRequest("a", false)
		if _, err := pool.Pick(&PickArgs{Now: w.now()}); !errors.Is(err, ErrNoLiveUpstreams) {
			t.Errorf("a later request: %v", err)
		}
		time.Sleep(queuePollInterval) // b polls
		w.expect("b 10.0.0.1:80")
	})
}

func TestQueueOverflowsAndTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newQueueFixture(t, QueueConfig{MaxLength: 2, Timeout: 30 * time.Second}, serverWithMaxConns("10.0.0.1:80", 1))
		w.startRequest("a", nil)
		w.startRequest("b", nil)
		time.Sleep(10 * time.Second)
		w.startRequest("c", nil)
		w.startRequest("d", nil)
		w.expect("a 10.0.0.1:80", "d: upstream queue is full")
		time.Sleep(20*time.Second - time.Millisecond)
		w.expect()
		time.Sleep(time.Millisecond)
		w.expect("b: upstream queue timed out")
		w.startRequest("e", nil) // takes b's slot
		w.endRequest("a", false)
		w.expect("c 10.0.0.1:80")
		time.Sleep(31 * time.Second)
		w.expect("e: upstream queue timed out")
	})
}

func TestQueueRemovesCanceledRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newQueueFixture(t, QueueConfig{MaxLength: 2, Timeout: time.Minute}, serverWithMaxConns("10.0.0.1:80", 1))
		canceled := make(chan struct{})
		w.startRequest("a", nil)
		w.startRequest("b", canceled)
		w.startRequest("c", nil)
		close(canceled)
		w.expect("a 10.0.0.1:80", "b: client disconnected while in the upstream queue")
		w.startRequest("d", nil)
		w.endRequest("a", false)
		w.expect("c 10.0.0.1:80")
		w.endRequest("c", false)
		w.expect("d 10.0.0.1:80")
	})
}

// A wait ends when a server is added, or recovers through a health check, an admin state change or the end of
// fail_timeout.
func TestQueueWakesWhenServerBecomesUsable(t *testing.T) {
	t.Parallel()
	first := PeerID{Upstream: "u", Server: "10.0.0.1:80", Addr: "10.0.0.1:80"}
	for name, scenario := range map[string]func(*queueFixture){
		"verdict": func(w *queueFixture) {
			w.upstream.SetHealth(HealthUpdate{first, HealthUnhealthy})
			w.startRequest("a", nil)
			w.expect()
			w.upstream.SetHealth(HealthUpdate{first, HealthUsable})
			w.expect("a 10.0.0.1:80")
		},
		"order": func(w *queueFixture) {
			id := w.upstream.Pool().Peers()[0].ID
			setAdminStates(w.t, &w.table, 1, map[ServerID]AdminState{id: AdminDown})
			w.startRequest("a", nil)
			w.expect()
			setAdminStates(w.t, &w.table, 2, nil)
			w.expect("a 10.0.0.1:80")
		},
		"another server": func(w *queueFixture) {
			w.startRequest("a", nil)
			w.startRequest("b", nil)
			w.expect("a 10.0.0.1:80")
			commit(w.t, &w.table, Config{
				Key:     "u",
				Queue:   w.queue,
				Servers: []Server{serverWithMaxConns("10.0.0.1:80", 1), serverWithMaxConns("10.0.0.2:80", 1)},
			})
			w.expect("b 10.0.0.2:80")
		},
		"a queue is given up": func(w *queueFixture) {
			w.startRequest("a", nil)
			w.startRequest("b", nil)
			w.expect("a 10.0.0.1:80")
			commit(w.t, &w.table, Config{Key: "u", Servers: []Server{serverWithMaxConns("10.0.0.1:80", 1)}})
			w.startRequest("c", nil)
			w.expect("c: no live upstreams")
			w.endRequest("a", false)
			w.expect("b 10.0.0.1:80")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { scenario(newQueueFixture(t, queueOfFive, serverWithMaxConns("10.0.0.1:80", 1))) })
		})
	}
	t.Run("fail_timeout", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			w := newQueueFixture(t, queueOfFive, serverWithMaxConns("10.0.0.1:80", 1), serverWithMaxConns("10.0.0.2:80", 1))
			w.startRequest("a", nil)
			w.startRequest("b", nil)
			w.expect("a 10.0.0.1:80", "b 10.0.0.2:80")
			w.endRequest("a", true)
			w.startRequest("c", nil)
			time.Sleep(10 * time.Second)
			w.expect()
			time.Sleep(2 * time.Second)
			w.expect("c 10.0.0.1:80")
		})
	})
}

// A queued request skips a server that it has tried, but the request behind it may use that server.
func TestQueuedRetrySkipsTriedPeers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		backup := serverWithMaxConns("10.0.0.3:80", 1)
		backup.Backup = true
		w := newQueueFixture(t, queueOfFive, serverWithMaxConns("10.0.0.1:80", 1), serverWithMaxConns("10.0.0.2:80", 1), backup)
		for _, name := range []string{"a", "b", "c"} {
			w.startRequest(name, nil)
		}
		w.expect("a 10.0.0.1:80", "b 10.0.0.2:80", "c 10.0.0.3:80")
		retry := &PickArgs{Now: w.now()}
		w.upstream.Pool().Pick(retry) // all peers are busy
		retry.triedPeers.add(0)       // as if it had tried a's server
		go w.pick("d", retry, nil)
		synctest.Wait()
		w.startRequest("e", nil)
		w.expect()
		w.endRequest("a", false)
		w.expect("e 10.0.0.1:80")
		w.endRequest("c", false) // the backup server
		w.expect("d 10.0.0.3:80")
		w.startRequest("f", nil)
		w.endRequest("b", false)
		w.expect("f 10.0.0.2:80")
	})
}

// A request that has tried every peer does not queue.
func TestQueueNothingToWaitFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newQueueFixture(t, queueOfFive, serverWithMaxConns("10.0.0.1:80", 1), serverWithMaxConns("10.0.0.2:80", 1))
		a := &PickArgs{Now: w.now()}
		for range 2 {
			if _, err := w.upstream.Pool().Pick(a); err != nil {
				t.Fatal(err)
			}
			w.upstream.Pool().Release(a, AttemptOutcome{Now: w.now(), RetriedButPeerOK: true})
		}
		w.pick("a", a, nil)
		w.expect("a: no live upstreams")
	})
}

// With many requests and few slots, no request is lost or waits needlessly. The count is limited because the Go 1.26
// race detector fails when very many goroutines sleep in a synctest bubble (golang.org/issue/78156).
func TestQueueUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newQueueFixture(t, QueueConfig{MaxLength: 1000, Timeout: time.Hour}, serverWithMaxConns("10.0.0.1:80", 2), serverWithMaxConns("10.0.0.2:80", 3))
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				a := &PickArgs{Now: w.now()}
				pool := w.upstream.Pool()
				_, err := pool.Pick(a)
				if err != nil {
					_, pool, err = WaitForPeer(a, WaitOptions{Pool: w.upstream.PoolPointer(), Now: w.now})
				}
				if err != nil {
					t.Error(err)
					return
				}
				time.Sleep(10 * time.Millisecond)
				pool.Release(a, AttemptOutcome{Now: w.now(), Status: 200, HeaderTime: -1})
			})
		}
		all.Wait()
		if took := time.Since(w.start); took != 200*time.Millisecond { // 100 requests, 5 at a time, 10 ms each
			t.Errorf("took %s", took)
		}
	})
}
