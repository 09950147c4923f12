package steering

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/transport"
)

// rpcComparison takes a comparisonRequest, and returns a comparisonResponse.
const rpcComparison = "steering-comparison"

const (
	comparisonInterval = time.Second
	// maxComparedClients bounds the work that a flood causes.
	maxComparedClients = 64
)

// comparisonRequest asks a node that gets the clients' packets directly how its own connections fare. It is an RPC format.
type comparisonRequest struct {
	Addr    netip.Addr   `json:"address"`
	Seconds float64      `json:"seconds,omitempty"` // the period in which connections have failed on the caller; 0 if none has
	Clients []netip.Addr `json:"clients,omitempty"` // of those connections
}

// comparisonResponse is an RPC format.
type comparisonResponse struct {
	Completed    int               `json:"completed,omitempty"`     // the handshakes of the period
	KnownClients []netip.Addr      `json:"known_clients,omitempty"` // the caller's clients among those
	Stalled      *int              `json:"stalled,omitempty"`       // handshakes; nil until the node has watched them for long enough
	Passed       netif.PassedBytes `json:"passed"`                  // to the caller
}

// comparison is the state of a node's calls of rpcComparison.
type comparison struct {
	isCalling bool
	calledAt  time.Time
	results   []comparisonResult // that no update has seen yet
}

type comparisonResult struct {
	comparisonResponse
	request       comparisonRequest
	referenceID   string
	beganAt       time.Time
	receivedBytes uint64 // by this node, before the call
}

// referenceOf returns the ID of the node with which this one compares its connections, or "".
func (s *Service) referenceOf(a *address) string {
	for _, id := range slices.Sorted(maps.Keys(a.paths)) {
		p := s.peer(id)
		if o := p.offerFor(a.addr); p.isResponsive() && (o.Holds || (a.isRouted && o.Serves)) {
			return id
		}
	}
	return ""
}

// compare calls the reference node, if that is due. It names the clients of connections that have failed since a time.
func (s *Service) compare(a *address, since time.Time, clients []netip.Addr) {
	c := &a.comparison
	interval := comparisonInterval
	if len(clients) == 0 {
		interval *= 2
	}
	if c.isCalling || time.Since(c.calledAt) < interval {
		return
	}
	id := s.referenceOf(a)
	if id == "" || !s.hasPlan(a) {
		return
	}
	c.calledAt = time.Now()
	counts, _ := s.steerer.CountBytes(a.addr) // it then seems to have started again
	result := comparisonResult{referenceID: id, beganAt: time.Now(), receivedBytes: counts.Received}
	result.request = comparisonRequest{Addr: a.addr}
	if len(clients) > 0 {
		clients = distinct(clients)
		result.request.Clients = clients[:min(len(clients), maxComparedClients)]
		result.request.Seconds = time.Since(since).Seconds()
	}
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	c.isCalling = true
	s.calls.Go(func() {
		defer cancel()
		err := s.env.Tasks.Run("packet steering", func() error {
			return s.callJSON(ctx, id, rpcComparison, result.request, &result.comparisonResponse)
		})
		s.mu.Lock()
		defer s.mu.Unlock()
		c.isCalling = false
		if err == nil { // without a comparison, nothing changes
			c.results = append(c.results, result)
		}
	})
}

func distinct(addrs []netip.Addr) []netip.Addr {
	return slices.Compact(slices.SortedFunc(slices.Values(addrs), netip.Addr.Compare))
}

func (s *Service) handleComparison(ctx context.Context, body []byte) ([]byte, error) {
	var request comparisonRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.findAddress(request.Addr)
	if a == nil || s.ctx == nil || !a.getsClients() || !s.hasPlan(a) {
		return nil, errors.New("the node does not pass on the packets of this address")
	}
	var response comparisonResponse
	if way := a.paths[transport.CallerID(ctx)]; way != nil {
		counts, _ := s.steerer.CountBytes(a.addr) // they then seem to have started again
		response.Passed = counts.Passed[way.Addr]
	}
	if len(request.Clients) > 0 {
		s.describeHandshakes(a, &request, &response)
	}
	return json.Marshal(response)
}

func (s *Service) describeHandshakes(a *address, request *comparisonRequest, response *comparisonResponse) {
	for _, h := range s.balancer.Handshakes(a.addr) {
		if time.Since(h.At).Seconds() > request.Seconds {
			continue
		}
		response.Completed++
		if slices.Contains(request.Clients, h.Client) {
			response.KnownClients = append(response.KnownClients, h.Client)
		}
	}
	response.KnownClients = distinct(response.KnownClients)
	s.scanHalfOpen(a)
	if a.halfOpen.scannedAt.Sub(a.halfOpen.beganAt) >= stallTime {
		response.Stalled = new(a.halfOpen.numStalled())
	}
}
