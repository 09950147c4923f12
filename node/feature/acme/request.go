package acme

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/weir-lb/weir/node/store"
)

// A node asks the leader for an on-demand certificate, or for its renewal, by storing a request under its name. There is one per name
// however many nodes ask, it survives the leader, and the leader deletes it after one attempt. So the leader never looks at a
// certificate that nobody uses, and such a certificate expires.

const (
	requestKeyPrefix = "acme/request/"
	// maxPendingRequests limits the requests in the cluster. Renewals may take half of them.
	maxPendingRequests = 100
)

// request asks the leader to do what is due for an on-demand certificate.
type request struct {
	Approver   string    `json:"approver"`             // the key of the requesting server's approver
	ApprovedAt time.Time `json:"approved_at,omitzero"` // zero if the requesting node has left the approval to the leader
}

func requestDocument(name string) store.Document[request] {
	return store.Document[request]{Key: requestKeyPrefix + name, Version: documentVersion, WrapError: wrapReadError}
}

// orderRates limits the first orders of the cluster. Each is requested together with a change of this document, so the limits hold
// across nodes and leaders.
type orderRates struct {
	// EmptyAt has, for each approver's key, the time at which its leaky bucket is empty.
	EmptyAt map[string]time.Time `json:"empty_at"`
}

var orderRatesDocument = store.Document[orderRates]{Key: "acme/order-rates", Version: documentVersion, WrapError: wrapReadError}

// errLimit is the cause of a refusal by one of the limits on on-demand certificates.
var errLimit = errors.New("a limit is reached")

// admit counts an order, unless that would exceed the approver's rate.
func (r *orderRates) admit(a *approver, now time.Time) error {
	maps.DeleteFunc(r.EmptyAt, func(_ string, at time.Time) bool { return at.Before(now) })
	emptyAt := later(r.EmptyAt[a.key], now)
	if emptyAt.Sub(now) > a.Period+maxClockSkew { // a clock was wrong
		emptyAt = now
	}
	emptyAt = emptyAt.Add(a.Period / time.Duration(a.MaxOrders))
	if emptyAt.Sub(now) > a.Period {
		return fmt.Errorf(`%w: the orders exceed "rate" of "acme_on_demand" in %v`, errLimit, a.Pos)
	}
	if r.EmptyAt == nil {
		r.EmptyAt = map[string]time.Time{}
	}
	r.EmptyAt[a.key] = emptyAt
	return nil
}

// refund undoes admit, for a request that has not led to an order. a is nil if its directive has changed since.
func (r *orderRates) refund(a *approver) {
	if a != nil && !r.EmptyAt[a.key].IsZero() {
		r.EmptyAt[a.key] = r.EmptyAt[a.key].Add(-a.Period / time.Duration(a.MaxOrders))
	}
}

func isRequested(st *store.Store, name string) bool { return st.Revision(requestKeyPrefix+name) != 0 }

// requestOrder requests a certificate for a name that a has just approved, unless isNeeded says that another node was faster.
func requestOrder(ctx context.Context, st *store.Store, a *approver, name string, isNeeded func() bool) error {
	_, err := orderRatesDocument.Update(ctx, st, func(rates *orderRates) ([]store.Write, error) {
		if isRequested(st, name) || !isNeeded() {
			return nil, store.ErrUnchanged
		}
		if st.Count(requestKeyPrefix) >= maxPendingRequests {
			return nil, fmt.Errorf("%w: %d orders are pending", errLimit, maxPendingRequests)
		}
		now := time.Now()
		return []store.Write{requestDocument(name).Put(&request{Approver: a.key, ApprovedAt: now}).If(0)}, rates.admit(a, now)
	})
	return err
}

// requestRenewal requests the renewal, or the check of the renewal window, of a stored certificate. It does nothing while many
// requests are pending, since a later handshake asks again.
func requestRenewal(ctx context.Context, st *store.Store, a *approver, name string) error {
	if isRequested(st, name) || st.Count(requestKeyPrefix) >= maxPendingRequests/2 {
		return nil
	}
	_, err := st.Write(ctx, requestDocument(name).Put(&request{Approver: a.key}).If(0))
	if errors.Is(err, store.ErrConflict) {
		return nil
	}
	return err
}
