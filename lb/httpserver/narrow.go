package httpserver

import "github.com/weir-lb/weir/lb/request"

// This file lets long-lived requests and connections drop the parts of their configuration that they no longer need, so that a
// reload can free them. See site.Address.Narrow.

// longDownloadSize is the length from which a response may take long to send, in bytes.
const longDownloadSize = 8 << 20

// NarrowConfig implements request.ConfigNarrower. It drops the other virtual servers, and the server's other locations if the
// request can no longer be routed to one.
func (x *exchange) NarrowConfig() {
	r := &x.r
	isUsedByOtherGoroutine := r.Response.WrittenByOtherGoroutine && x.filtersRunSubrequests()
	if r.Parent != nil || isUsedByOtherGoroutine {
		return
	}
	x.dropOtherServers()
	if !x.needsOtherLocations() {
		x.srv = x.srv.Narrow()
	}
	if !r.Version.Multiplexed() { // a multiplexed connection follows each reload by itself
		x.c.narrowConfig()
	}
}

func (x *exchange) dropOtherServers() {
	x.gen = x.gen.Core()
	x.listenAddress = x.listenAddress.Narrow()
	x.sniServer = x.sniServer.Narrow()
}

// narrowConfigIfLongDownload is called once the response header is final.
func (x *exchange) narrowConfigIfLongDownload() {
	if x.r.Response.Length >= longDownloadSize {
		x.NarrowConfig()
	}
}

func (x *exchange) needsOtherLocations() bool {
	if x.isTunnel {
		return false
	}
	if _, runsPostAction := x.r.Out.(request.DiscardWriter); runsPostAction {
		return true
	}
	return !x.r.Response.HeadersSent || x.hasPostAction() || x.filtersRunSubrequests()
}

func (x *exchange) filtersRunSubrequests() bool {
	conf := x.loc.Conf
	return conf.SSI.On || conf.Addition.Before != "" || conf.Addition.After != ""
}

// narrowConfig drops the virtual servers, until attachConfigGeneration finds them again.
func (c *conn) narrowConfig() {
	if c.listenAddress != nil {
		c.listenAddress = c.listenAddress.Narrow()
		c.sniServer = c.sniServer.Narrow()
	}
}

var _ request.ConfigNarrower = (*exchange)(nil)
