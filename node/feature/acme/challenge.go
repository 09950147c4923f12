package acme

import (
	"crypto/tls"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/store"
)

// dnsChallengePrefix precedes a name in its DNS-01 record.
const dnsChallengePrefix = "_acme-challenge."

// Responder answers the challenges of all stored orders, whichever node has placed them. It is safe for concurrent use.
type Responder struct {
	store *store.Store

	mu                sync.Mutex
	storeChanged      <-chan struct{} // closed when the store changes, invalidating the cached challenges; nil before the first use
	challengesByOrder map[store.Entry][]pendingChallenge

	fetched atomic.Pointer[[]pendingChallenge] // if not nil, another node's challenges, which replace those of the outdated store
}

// pendingChallenge is a challenge of a stored order.
type pendingChallenge struct {
	challenge
	certificate func() (*tls.Certificate, error) // generates the TLS-ALPN-01 certificate, once
}

func newPendingChallenge(c challenge) pendingChallenge {
	return pendingChallenge{c, sync.OnceValues(func() (*tls.Certificate, error) { return acmez.TLSALPN01ChallengeCert(c.toACME()) })}
}

// NewResponder returns a Responder for the orders in s.
func NewResponder(s *store.Store) *Responder { return &Responder{store: s} }

func (c challenge) toACME() acme.Challenge {
	return acme.Challenge{Type: c.Type, Identifier: identifierOf(c.Name), Token: c.Token, KeyAuthorization: c.KeyAuthorization}
}

// find returns the pending ACME challenges of the given type for which match returns true. It reads the store on each
// call, rather than in the background, so that it reflects every write that this node has applied.
func (r *Responder) find(challengeType string, match func(*pendingChallenge) bool) (found []*pendingChallenge) {
	search := func(list []pendingChallenge) {
		for i := range list {
			if list[i].Type == challengeType && match(&list[i]) {
				found = append(found, &list[i])
			}
		}
	}
	if fetched := r.fetched.Load(); fetched != nil {
		search(*fetched)
		return found
	}
	for _, list := range r.challengesFromStore() {
		search(list)
	}
	return found
}

// useFetched makes r answer the given challenges instead of the stored ones, until useStore.
func (r *Responder) useFetched(list []challenge) {
	var pending []pendingChallenge
	for _, c := range list {
		pending = append(pending, newPendingChallenge(c))
	}
	r.fetched.Store(&pending)
}

func (r *Responder) useStore() { r.fetched.Store(nil) }

// challengesFromStore returns the pending challenges of each stored ACME order. The result is never modified.
func (r *Responder) challengesFromStore() map[store.Entry][]pendingChallenge {
	r.mu.Lock()
	defer r.mu.Unlock()
	changed := r.store.Changed()
	if changed == r.storeChanged {
		return r.challengesByOrder
	}
	orders := map[store.Entry][]pendingChallenge{}
	for _, entry := range r.store.List(orderKeyPrefix) {
		list, known := r.challengesByOrder[entry]
		if !known {
			// If the ACME order cannot be loaded, this node does not serve its challenges. The error is ignored here,
			// because the node that placed the order reports that this node did not confirm them.
			o, _, _ := orderDocument(strings.TrimPrefix(entry.Key, orderKeyPrefix)).Read(r.store)
			for _, c := range o.Challenges {
				list = append(list, newPendingChallenge(c))
			}
		}
		orders[entry] = list
	}
	r.storeChanged = changed
	r.challengesByOrder = orders
	return orders
}

// HTTP01Response returns the response to an HTTP-01 token, or nil if no order has it.
func (r *Responder) HTTP01Response(token []byte) []byte {
	for _, c := range r.find(config.ChallengeHTTP01, func(c *pendingChallenge) bool { return c.Token == string(token) }) {
		return []byte(c.KeyAuthorization)
	}
	return nil
}

// TLSALPN01Certificate returns the TLS-ALPN-01 certificate for a lower-case SNI name, or nil if it has no open challenge.
func (r *Responder) TLSALPN01Certificate(serverName string) *tls.Certificate {
	for _, c := range r.find(config.ChallengeTLSALPN01, func(c *pendingChallenge) bool { return c.serverName() == serverName }) {
		if certificate, err := c.certificate(); err == nil {
			return certificate
		}
	}
	return nil
}

// serverName returns the SNI that the CA sends: for an IP address, its reverse DNS name (RFC 8738).
func (c challenge) serverName() string {
	if _, err := netip.ParseAddr(c.Name); err != nil {
		return c.Name
	}
	name, _ := dns.ReverseAddr(c.Name) // cannot fail: c.Name is a valid IP address here
	return strings.TrimSuffix(name, ".")
}

// DNS01TXTValues returns the TXT values for a lower-case name with a trailing dot. _acme-challenge.ZONE, in the cluster's own
// DNS zone, has the values of all open DNS-01 challenges, so that any domain can point a CNAME at it.
func (r *Responder) DNS01TXTValues(name, zone string) (values []string) {
	name, ok := strings.CutPrefix(name, dnsChallengePrefix)
	if !ok {
		return nil
	}
	for _, c := range r.find(config.ChallengeDNS01, func(c *pendingChallenge) bool { return name == zone || name == c.Name+"." }) {
		values = append(values, c.toACME().DNS01KeyAuthorization())
	}
	slices.Sort(values)
	return slices.Compact(values)
}

// hasChallenge reports whether this node knows the ACME challenge, so that it can answer it.
func (r *Responder) hasChallenge(want challenge) bool {
	return r.find(want.Type, func(c *pendingChallenge) bool { return c.challenge == want }) != nil
}
