package main

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// viaHeader tells a task the address of the node that a request was sent to.
const viaHeader = "Bench-Via"

// task is one instance of the service, with a name and an address of its own.
type task struct {
	name   string
	addr   *net.TCPAddr
	server *http.Server

	published time.Time // when the name server first answered with its SRV and A records
	stopped   time.Time // when it began to refuse connections
	replaces  *task     // nil for the first tasks

	mu           sync.Mutex
	firstRequest map[string]time.Time // by viaHeader
}

func startTask(name, ip string) (*task, error) {
	listener, err := net.Listen("tcp", ip+":0")
	if err != nil {
		return nil, err
	}
	t := &task{name: name, addr: listener.Addr().(*net.TCPAddr), firstRequest: map[string]time.Time{}}
	t.server = &http.Server{Handler: t}
	go t.server.Serve(listener)
	return t, nil
}

// ServeHTTP records the first request from each node, and responds with 1 KB.
func (t *task) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	via := r.Header.Get(viaHeader)
	t.mu.Lock()
	if _, ok := t.firstRequest[via]; !ok {
		t.firstRequest[via] = time.Now()
	}
	t.mu.Unlock()
	w.Write(make([]byte, 1<<10))
}

// stop closes the listener and the idle connections at once, and lets the requests in flight finish.
func (t *task) stop() {
	t.stopped = time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if t.server.Shutdown(ctx) != nil {
		t.server.Close()
	}
}

// reachedBy returns when the last of the nodes sent its first request to the task. ok is false if one has sent none.
func (t *task) reachedBy(nodes []string) (last time.Time, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, node := range nodes {
		first, ok := t.firstRequest[node]
		if !ok {
			return time.Time{}, false
		}
		if first.After(last) {
			last = first
		}
	}
	return last, true
}

// replacementFigures returns the longest times until the nodes have reached a new task. The time since the stop is 0 if they reached
// each before its predecessor stopped.
func replacementFigures(replacements []*task, nodes []string) []figure {
	publication := figure{name: sincePublication, unit: "s"}
	stop := figure{name: sinceStop, unit: "s"}
	for _, t := range replacements {
		reached, ok := t.reachedBy(nodes)
		if !ok {
			publication.timedOut = true
			stop.timedOut = true
			continue
		}
		publication.value = max(publication.value, reached.Sub(t.published).Seconds())
		stop.value = max(stop.value, reached.Sub(t.replaces.stopped).Seconds())
	}
	return []figure{publication, stop}
}
