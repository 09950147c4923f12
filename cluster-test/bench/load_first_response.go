package main

import (
	"bufio"
	"crypto/tls"
	"net"
	"time"
)

// firstResponseCases returns the cases that compare elapsed time instead of CPU time, which does not show a wait for a timer.
func firstResponseCases() []benchCase {
	list := []benchCase{
		{name: "first-response", description: "time from connecting to the first 1 KB response"},
		{name: "first-response-nagle", description: "as first-response, for a client without TCP_NODELAY", nagle: true},
		{name: "first-response-tls", description: "as first-response, with a full TLS 1.3 handshake, ECDSA P-256", key: ecdsa},
		{name: "first-response-tls-nagle", description: "as first-response-tls, for a client without TCP_NODELAY", key: ecdsa, nagle: true},
	}
	for i := range list {
		c := &list[i]
		c.load = firstResponses
		c.path = "/1k"
		c.allProxies = true
		c.goals = costGoal(1)
	}
	return list
}

// closeDelay lets the proxy finish with one connection before the next one arrives.
const closeDelay = time.Millisecond

// runFirstResponses opens one connection at a time, and sends one request on each.
func runFirstResponses(addr string, c benchCase, d time.Duration) (loadResult, error) {
	var times []time.Duration
	begin := time.Now()
	for time.Since(begin) < d {
		took, err := timeFirstResponse(addr, c)
		if err != nil {
			return loadResult{}, err
		}
		times = append(times, took)
		time.Sleep(closeDelay)
	}
	return summarize([]steadyClient{{times: times}}, time.Since(begin)), nil
}

func timeFirstResponse(addr string, c benchCase) (time.Duration, error) {
	request := []byte(c.requestHeader(addr))
	begin := time.Now()
	conn, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	conn.SetDeadline(begin.Add(10 * time.Second))
	if err := conn.(*net.TCPConn).SetNoDelay(!c.nagle); err != nil {
		return 0, err
	}
	if c.key != plain {
		config := x25519Config()
		config.ClientSessionCache = tls.NewLRUClientSessionCache(1) // asks for a session ticket, as browsers do
		conn = tls.Client(conn, config)
		defer conn.Close()
	}
	client := steadyClient{conn: conn, r: bufio.NewReader(conn), request: request}
	err = client.exchange()
	return time.Since(begin), err
}
