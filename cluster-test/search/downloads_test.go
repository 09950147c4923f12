package search

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// shortDownloadTime outlasts a reload, and the handover of an address.
const shortDownloadTime = 6 * time.Second

// download is a request that is in progress when a step begins. It goes to a node's own address; see connection for virtual IPs.
type download struct {
	node     *node
	endsAt   time.Time
	response chan string
	mayFail  exception
}

// startDownloads starts one on each node that has none.
func (r *run) startDownloads() {
	if r.settings.is("downloads", "off") || !r.promises.hasHealed() || len(r.brokenBackends()) > 0 || r.release.isBroken {
		return
	}
	for _, n := range filter(r.nodes, func(n *node) bool { return r.promises.couldServe(n) && !r.hasDownloadAt(n, time.Now()) }) {
		d := &download{node: n, endsAt: time.Now().Add(shortDownloadTime), response: make(chan string, 1)}
		r.downloads = append(r.downloads, d)
		client := nodetest.NewUserOn(r.Clients, shortDownloadTime+requestTimeout)
		go func() { d.response <- get(client, n.Addr.String(), "/slow?"+shortDownloadTime.String()) }()
	}
	time.Sleep(10 * time.Millisecond) // simulated
}

func (r *run) hasDownloadAt(n *node, at time.Time) bool {
	return slices.ContainsFunc(r.downloads, func(d *download) bool { return d.node == n && d.mayFail == promised && at.Before(d.endsAt) })
}

// cutDownloads notes that the downloads on some nodes may end early.
func (r *run) cutDownloads(nodes ...*node) {
	for _, d := range filter(r.downloads, func(d *download) bool { return slices.Contains(nodes, d.node) }) {
		d.mayFail = cmp.Or(d.mayFail, "its node, its server or a link has failed")
	}
}

// checkDownloads judges those that have ended.
func (r *run) checkDownloads() {
	for _, d := range filter(r.downloads, func(d *download) bool { return len(d.response) > 0 }) {
		r.downloads = without(r.downloads, []*download{d})
		if response := <-d.response; r.isEnforced("a request in progress is completed", d.mayFail) && !isFromBackend(response) {
			r.violate(clientsServed, "a download through %s has ended with %.100q", d.node, response)
		}
	}
}
