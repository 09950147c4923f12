package main

import (
	"fmt"
	"strings"
)

// key is the kind of certificate a proxy listens with.
type key string

const (
	plain key = ""
	ecdsa key = "ecdsa"
	rsa   key = "rsa"
)

// load is the kind of traffic.
type load int

const (
	saturate  load = iota // wrk: as many requests as the proxy answers
	steady                // a fixed number of requests each second
	idle                  // connections that made one request and stay open: memory, not CPU, is measured
	starts                // the proxy is started anew, and timed until it answers
	reloads               // the proxy reads a changed configuration while clients ask, and is timed until it serves
	datagrams             // UDP: each client sends when the answers to the last are here
)

// benchCase is one row of the table.
type benchCase struct {
	name  string
	about string

	load    load
	conns   int     // client connections
	streams int     // requests at a time on each, by HTTP/2; 0 is HTTP/1.1
	rate    int     // requests each second, of a steady load
	share   float64 // of what nginx can answer, measured before, in place of a rate

	key       key
	close     bool   // a connection, and handshake, for each request
	realistic bool   // many servers, locations and header rules, and an access log
	logged    bool   // each request is written to an access log without a buffer, as by default
	clustered bool   // weir is a node of a cluster
	nodes     bool   // in place of proxies, weir takes part as a node of clusters of different sizes
	sizes     bool   // or with configurations of different sizes
	full      bool   // realistic, with limits; for weir also zones, metrics, health checks and sticky cookies
	cached    bool   // every reply but the first comes from the cache
	alone     bool   // the proxy answers by itself, without a server
	host      string // of the Host field; empty: the address
	path      string
	fields    []string // request fields, "Name: value"
	post      int      // bytes of a request body; 0 is a GET
	burst     int      // datagrams of 1,200 bytes that leave a client together; 0: one of 100
	gzip      int      // the proxy compresses at this level; 0: it does not

	relayed bool // the proxy passes TCP on, or UDP, and knows nothing of HTTP

	quick  bool // part of QUICK=1
	floor  bool // a relay that knows no HTTP takes part
	others bool // HAProxy and Caddy take part without being asked for
}

// many tells whether the proxies have the configuration of conf_many.go.
func (c benchCase) many() bool { return c.load == starts || c.load == reloads }

// browserFields returns what a browser sends with a navigation, beside Host.
func browserFields() []string {
	return []string{
		"User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
		"Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
		"Accept-Language: en-GB,en;q=0.7,de;q=0.3",
		"Accept-Encoding: gzip, deflate, br, zstd",
		"Cookie: sid=3f2a9c0de4b74d21a1f09c77; theme=dark; consent=1",
		"Upgrade-Insecure-Requests: 1",
		"Sec-Fetch-Dest: document",
		"Sec-Fetch-Mode: navigate",
		"Sec-Fetch-Site: same-origin",
	}
}

// cases returns all rows in the order of the table.
func cases() []benchCase {
	browser := browserFields()
	return []benchCase{
		{name: "get-1k", about: "1 KB GET, keepalive, 64 connections", conns: 64, path: "/1k", quick: true, others: true, floor: true},
		{name: "get-1k-c16", about: "1 KB GET, keepalive, 16 connections", conns: 16, path: "/1k"},
		{name: "get-1k-c256", about: "1 KB GET, keepalive, 256 connections", conns: 256, path: "/1k"},
		{name: "browser", about: "1 KB GET with a browser's header, 64 connections", conns: 64, path: "/1k", fields: browser},
		{name: "logged", about: "1 KB GET with an access log that has no buffer, 64 connections", conns: 64, path: "/1k", logged: true},
		{name: "steady-4k", about: "1 KB GET, 4,000 each second over 32 connections", load: steady, rate: 4000, conns: 32, path: "/1k"},
		{name: "half", about: "1 KB GET over 64 connections, half as many as nginx can answer", load: steady, share: 0.5, conns: 64, path: "/1k", others: true, floor: true},
		{name: "get-100k", about: "100 KB GET, keepalive, 64 connections", conns: 64, path: "/100k", quick: true, others: true, floor: true},
		{name: "post-200", about: "POST of 200 bytes, keepalive, 64 connections", conns: 64, path: "/1k", post: 200, others: true, floor: true},
		{name: "https-1k", about: "1 KB GET over HTTPS, keepalive, 64 connections", conns: 64, path: "/1k", key: ecdsa, quick: true, others: true, floor: true},
		{name: "new-conn", about: "1 KB GET, a new connection for each", conns: 64, path: "/1k", close: true, others: true},
		{name: "handshake-ecdsa", about: "a new TLS connection for each 1 KB GET, ECDSA P-256", conns: 64, path: "/1k", key: ecdsa, close: true},
		{name: "handshake-rsa", about: "a new TLS connection for each 1 KB GET, RSA 2048", conns: 64, path: "/1k", key: rsa, close: true},
		{name: "realistic", about: "20 servers, 50 locations, header rules, access log; 64 connections", conns: 64, host: "shop.example.org", path: "/area37/1k", fields: browser, realistic: true},
		{name: "realistic-full", about: "the same with limits, and under weir zones, metrics, health checks, sticky cookies and a cluster", conns: 64, host: "shop.example.org", path: "/area37/1k", fields: browser, realistic: true, full: true, clustered: true},
		{name: "nodes", about: "3,000 each second at the leader of a cluster of 1, 3 and 50 nodes, whose limits count together", load: steady, rate: 3000, conns: 32, host: "shop.example.org", path: "/area37/1k", fields: browser, realistic: true, full: true, clustered: true, nodes: true},
		{name: "nodes-busy", about: "the same with as many as the leader can answer, over 64 connections", conns: 64, host: "shop.example.org", path: "/area37/1k", fields: browser, realistic: true, full: true, clustered: true, nodes: true},
		{name: "sizes", about: "1 KB GET with ten hosts, locations and servers, and with 10,000 of one kind", conns: 64, host: "shop0.example.org", path: "/area7/1k", sizes: true},
		{name: "sizes-floor", about: "the same through the floor, over ten further connections to servers and over 10,000", conns: 64, path: "/1k", sizes: true, floor: true},
		{name: "h2-1k", about: "1 KB GET by HTTP/2 over TLS, 16 connections of 32 streams", conns: 16, streams: 32, path: "/1k", key: ecdsa, others: true},
		{name: "h2-alone", about: "the same, answered by the proxy itself (return 200)", conns: 16, streams: 32, path: "/1k", key: ecdsa, alone: true},
		{name: "h2-100k", about: "100 KB GET by HTTP/2 over TLS, 16 connections of 32 streams", conns: 16, streams: 32, path: "/100k", key: ecdsa, others: true},
		{name: "cache-1k", about: "1 KB GET out of the cache, keepalive, 64 connections", conns: 64, path: "/1k", cached: true},
		{name: "cache-100k", about: "100 KB GET out of the cache, keepalive, 64 connections", conns: 64, path: "/100k", cached: true},
		{name: "gzip-1", about: "page of 30 KB, compressed by gzip at level 1; 64 connections", conns: 64, path: "/30k", fields: browser, gzip: 1},
		{name: "gzip-5", about: "page of 30 KB, compressed by gzip at level 5; 64 connections", conns: 64, path: "/30k", fields: browser, gzip: 5},
		{name: "idle", about: "9,000 idle connections", load: idle, conns: 9_000, path: "/1k"},
		{name: "idle-tls", about: "2,000 idle TLS connections", load: idle, conns: 2_000, path: "/1k", key: ecdsa},
		{name: "idle-h2", about: "1,000 idle HTTP/2 connections, over TLS", load: idle, conns: 1_000, streams: 1, path: "/1k", key: ecdsa},
		{name: "tcp-10m", about: "10 MB over TCP that is relayed, 8 connections", conns: 8, path: "/10m", relayed: true, others: true},
		{name: "tcp-new", about: "a new connection that is relayed for each 1 KB", conns: 64, path: "/1k", close: true, relayed: true, others: true},
		{name: "tcp-idle", about: "4,000 idle connections that are relayed", load: idle, conns: 4_000, path: "/1k", relayed: true, others: true},
		{name: "start", about: "from its start to the first reply, with 1,000 servers and 200 locations", load: starts, host: "shop1.example.org", path: "/area37/1k", others: true},
		{name: "start-node", about: "the same, as a node of a cluster", load: starts, host: "shop1.example.org", path: "/area37/1k", clustered: true},
		{name: "reload", about: "the same, from a signal to the first reply by a changed configuration; 16 clients ask meanwhile", load: reloads, conns: 16, rate: 1600, host: "shop1.example.org", path: "/area37/1k", others: true},
		{name: "udp", about: "datagrams of 100 bytes and their answers, 64 clients", load: datagrams, conns: 64, relayed: true},
		{name: "udp-burst", about: "the same of 1,200 bytes, 16 at a time, 8 clients", load: datagrams, conns: 8, burst: 16, relayed: true},
	}
}

// choose returns the rows that were asked for: names separated by commas, or the quick ones, or all.
func choose(names string, quick bool) ([]benchCase, error) {
	var chosen []benchCase
	if names == "" {
		for _, c := range cases() {
			if c.quick || !quick {
				chosen = append(chosen, c)
			}
		}
		return chosen, nil
	}
	for name := range strings.SplitSeq(names, ",") {
		found := false
		for _, c := range cases() {
			if c.name == name {
				chosen, found = append(chosen, c), true
			}
		}
		if !found {
			return nil, fmt.Errorf("there is no case %q; BENCH=list lists them", name)
		}
	}
	return chosen, nil
}
