package scenarios

import (
	"strings"

	"github.com/weir-lb/weir/lb/http2"
)

// machineOverloads returns the overloads in which the machine runs out of a resource.
func machineOverloads() []overload {
	long := requestPrefix + "a: " + strings.Repeat("b", 9000) + "\r\n\r\n" // causes an error log entry
	preface := "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + h2Frame(http2.FrameSettings, 0, 0, "")
	return []overload{
		{name: "descriptors, idle clients", files: 400, peers: 450, client: func(p *abusiveClient) { p.hold(p.plain, requestPrefix+"\r\n") }},
		{name: "descriptors, silent clients", files: 400, peers: 450, client: func(p *abusiveClient) { p.hold(p.plain, "") }},
		{name: "descriptors, silent TLS clients", files: 400, peers: 450, client: func(p *abusiveClient) { p.hold(p.secure, "") }},
		{name: "descriptors, idle HTTP2 clients", files: 400, peers: 450, client: func(p *abusiveClient) { p.hold(p.h2c, preface+h2Request(1)) }},
		{name: "descriptors, endless request headers", files: 400, peers: 450, client: func(p *abusiveClient) {
			p.drip(p.plain, requestPrefix, dripInterval, func(int) string { return "a: b\r\n" })
		}},
		{name: "memory", env: "GOMEMLIMIT=40MiB", peers: 500, client: func(p *abusiveClient) {
			p.drip(p.plain, long[:len(long)-4], dripInterval, func(int) string { return "c" })
		}},
		{name: "full log disk", fullDisk: true, peers: 50, client: func(p *abusiveClient) {
			p.exchange(p.plain, long)
			p.exchange(p.plain, requestPrefix+"\r\n")
		}},
	}
}
