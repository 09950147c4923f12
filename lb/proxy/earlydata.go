package proxy

import (
	"slices"

	"github.com/weir-lb/weir/lb/request"
)

// A request that arrived in TLS early data may be a replay, so it is forwarded with "Early-Data: 1" (RFC 8470, 5.1).
const (
	earlyDataHeader = "Early-Data"
	earlyDataParam  = "HTTP_EARLY_DATA"
)

// addsEarlyDataHeader reports whether the request needs the header, and the configuration neither sets nor removes it. It then
// replaces any that the client has sent.
func (x *upstreamFetch) addsEarlyDataHeader() bool {
	return x.r.EarlyData && !x.fetcher.overridesEarlyDataHeader()
}

func (h *Fetcher) overridesEarlyDataHeader() bool {
	isEarlyData := func(name []byte) bool { return request.EqualFold(name, earlyDataHeader) }
	return slices.ContainsFunc(h.strippedHeaders.otherNames, isEarlyData) || h.isBlockedFromClient([]byte(earlyDataParam))
}
