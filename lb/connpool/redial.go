package connpool

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// redialInterval allows for three SYNs.
const redialInterval = 5 * time.Second

// ForHealthChecks returns a copy of f whose connects start again every few seconds until they time out. TCP doubles the pause between
// SYNs, so a single connect of 60 seconds fails although the network has worked for the last 28.
func (f *DialProfile) ForHealthChecks(timeout time.Duration) *DialProfile {
	profile := *f
	profile.pacer = nil // a check that waits behind clients would blame its server
	if timeout > redialInterval {
		profile.redials = true
		profile.ConnectTimeout = cmp.Or(f.ConnectTimeout, timeout)
	}
	return &profile
}

func dialRepeatedly(ctx context.Context, to *upstream.Addr, f DialProfile) (net.Conn, error) {
	f.redials = false
	deadline := time.Now().Add(f.ConnectTimeout)
	for {
		left := time.Until(deadline)
		f.ConnectTimeout = min(max(left, time.Millisecond), redialInterval)
		conn, err := dial(ctx, to, &f, nil)
		isOver := left <= redialInterval || ctx.Err() != nil
		if isOver || !errors.Is(err, wire.ErrTimeout) {
			return conn, err
		}
	}
}
