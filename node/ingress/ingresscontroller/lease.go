package ingresscontroller

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	leaseDuration      = 15 * time.Second
	leaseRenewInterval = 4 * time.Second
	// leaseCallTimeout makes a holder that cannot renew the Lease stop writing before another replica takes it.
	leaseCallTimeout    = 5 * time.Second
	leaseReleaseTimeout = time.Second
)

// lease is a Lease of coordination.k8s.io/v1.
type lease struct {
	Metadata struct {
		Name            string `json:"name"`
		ResourceVersion string `json:"resourceVersion,omitempty"`
	} `json:"metadata"`
	Spec struct {
		HolderIdentity       string `json:"holderIdentity"`
		LeaseDurationSeconds int    `json:"leaseDurationSeconds"`
		RenewTime            string `json:"renewTime,omitempty"`
	} `json:"spec"`
}

// election competes for the Lease. It compares no clocks: a Lease has expired if its version has not changed for its duration.
type election struct {
	*Options
	seen   lease
	seenAt time.Time
}

func (c *Controller) runElection(ctx context.Context) {
	if c.opts.Lease.Name == "" {
		c.setLeader(true)
		<-ctx.Done()
		return
	}
	e := &election{Options: &c.opts}
	for ok := true; ok; ok = tick.Sleep(ctx, leaseRenewInterval) {
		isHolder, err := e.try(ctx)
		if ctx.Err() != nil {
			break
		}
		c.setLeader(isHolder)
		if !isHolder { // the holder reports its own errors in writing
			c.setWriteErr(err)
		}
	}
	if c.isLeader.Swap(false) { // the next replica need not wait
		ctx, cancel := context.WithTimeout(context.Background(), leaseReleaseTimeout)
		defer cancel()
		_ = e.write(ctx, http.MethodPut, "") // otherwise it expires
	}
}

func (c *Controller) setLeader(isLeader bool) {
	if c.isLeader.Swap(isLeader) != isLeader && isLeader {
		c.logf(errorlog.Notice, "this replica now writes the status and the Events of Ingresses")
		notify(c.writeWanted)
	}
}

func leasesPath(namespace string) string {
	return "/apis/coordination.k8s.io/v1/namespaces/" + namespace + "/leases"
}

// try takes or renews the Lease if it may.
func (e *election) try(ctx context.Context) (isHolder bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaseCallTimeout)
	defer cancel()
	var current lease
	err = e.API.Do(ctx, http.MethodGet, leasesPath(e.Lease.Namespace)+"/"+e.Lease.Name, nil, &current)
	if current != e.seen {
		e.seen = current
		e.seenAt = time.Now()
	}
	holder := current.Spec.HolderIdentity
	isTaken := holder != "" && holder != e.Identity && time.Since(e.seenAt) < time.Duration(current.Spec.LeaseDurationSeconds)*time.Second
	switch {
	case discovery.StatusCode(err) == http.StatusNotFound:
		err = e.write(ctx, http.MethodPost, e.Identity)
	case err == nil && isTaken:
		return false, nil
	case err == nil:
		err = e.write(ctx, http.MethodPut, e.Identity)
	}
	if err == nil || discovery.StatusCode(err) == http.StatusConflict {
		return err == nil, nil
	}
	return false, fmt.Errorf("the Lease %s: %w", e.Lease, err)
}

// write creates the Lease, or replaces it if it is still as seen.
func (e *election) write(ctx context.Context, method, holder string) error {
	next := e.seen
	next.Metadata.Name = e.Lease.Name
	next.Spec.HolderIdentity = holder
	next.Spec.LeaseDurationSeconds = int(leaseDuration.Seconds())
	next.Spec.RenewTime = time.Now().UTC().Format("2006-01-02T15:04:05.000000Z")
	path := leasesPath(e.Lease.Namespace)
	if method == http.MethodPut {
		path += "/" + e.Lease.Name
	}
	return e.API.Do(ctx, method, path, next, &e.seen)
}
