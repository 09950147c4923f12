package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// serialBackend is an HTTP server that works on one request at a time, in order of arrival. The query is the service time, as in
// /1k?50ms. It sleeps instead of using the CPU.
type serialBackend struct {
	listener net.Listener
	slowdown float64 // multiplies service times

	mu          sync.Mutex
	busyUntil   time.Time
	inFlight    int // waiting or in service
	maxInFlight int
}

// startSerialBackend starts a backend, which runs until its listener and its clients' connections are closed.
func startSerialBackend(slowdown float64) (*serialBackend, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &serialBackend{listener: listener, slowdown: slowdown}
	go acceptAll(listener, s.serve)
	return s, nil
}

func (s *serialBackend) serve(conn net.Conn) {
	defer conn.Close()
	timer, err := newPreciseTimer()
	if err != nil {
		return
	}
	defer timer.close()
	r := bufio.NewReader(conn)
	for {
		request, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		serviceTime, _ := time.ParseDuration(request.URL.RawQuery) // a probe has none
		err = timer.sleepUntil(s.enqueue(time.Now(), serviceTime))
		s.finish() // before the response, which allows the proxy to send another request
		if err != nil {
			return
		}
		io.WriteString(conn, response1K)
	}
}

// enqueue adds a request and returns when it will be complete. A late wakeup does not delay the requests behind it.
func (s *serialBackend) enqueue(now time.Time, serviceTime time.Duration) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight++
	s.maxInFlight = max(s.maxInFlight, s.inFlight)
	if s.busyUntil.Before(now) {
		s.busyUntil = now
	}
	s.busyUntil = s.busyUntil.Add(time.Duration(s.slowdown * float64(serviceTime)))
	return s.busyUntil
}

func (s *serialBackend) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
}

// peak returns the most requests that the backend has had at once.
func (s *serialBackend) peak() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.maxInFlight
}
