package node

import (
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// traffic returns the client connection and request counters.
func (o *adminService) traffic() control.TrafficStatus {
	if !o.balancer.HasConfig() {
		return control.TrafficStatus{}
	}
	a := o.balancer.Activity()
	return control.TrafficStatus{Accepted: a.Accepted, Active: a.Active, Idle: a.Idle, Requests: a.Requests, Busy: a.Busy}
}

// certificates returns the status of the server certificates.
func (o *adminService) certificates() (list []control.CertificateStatus) {
	for _, c := range o.balancer.Certificates() {
		list = append(list, control.CertificateStatus(c))
	}
	return list
}

// addResponseStats adds a peer's response counts and latency.
func addResponseStats(to *control.Peer, p *upstream.PeerStatus) {
	p.Latencies.EachBucket(func(_ time.Duration, upTo uint64) { to.Replies = upTo })
	to.ResponseMS = p.Latencies.Sum.Milliseconds()
	for status, n := range p.Responses {
		if status == 0 || status >= 500 {
			to.Errors += n
		}
	}
}
