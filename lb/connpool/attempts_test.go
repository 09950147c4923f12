package connpool_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
)

// fakeAttempter is an Attempter without I/O: a peer either responds or fails.
type fakeAttempter struct {
	connpool.RetryState
	workingPeer int // number of the peer that responds, or 0
	decision    connpool.RetryDecision
	onAttempt   func()
	tried       []string
	numDisabled int
}

func (c *fakeAttempter) Pick() (*upstream.Peer, error) { return c.Pool.Pick(&c.PickArgs) }

func (c *fakeAttempter) Attempt(p *upstream.Peer) (upstream.AttemptOutcome, connpool.RetryDecision) {
	c.tried = append(c.tried, p.ServerName)
	if c.onAttempt != nil {
		c.onAttempt()
	}
	if p.ServerName == fmt.Sprint("s", c.workingPeer) {
		return upstream.AttemptOutcome{}, connpool.Succeeded
	}
	return upstream.AttemptOutcome{Now: c.Now, Failed: c.decision == connpool.Retry, HeaderTime: -1}, c.decision
}

func (c *fakeAttempter) PeerDisabled() { c.numDisabled++ }

// poolWithServers builds a pool of n servers based on before.
func poolWithServers(t *testing.T, n int, before *upstream.Pool) *upstream.Pool {
	t.Helper()
	var cfg upstream.Config
	for i := range n {
		cfg.Servers = append(cfg.Servers, upstream.Server{
			Name: fmt.Sprint("s", i+1), Addrs: []upstream.Addr{{Path: fmt.Sprint("/", i)}},
			ServerParams: config.ServerParams{Weight: 1, MaxFails: 1, FailTimeout: time.Hour},
		})
	}
	pool, err := upstream.NewPool(cfg, before)
	if err != nil {
		t.Fatal(err)
	}
	return pool
}

// Peers are tried in turn, within the client's limits, until one responds. Each is released.
func TestAttempts(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		answers   int
		then      connpool.RetryDecision
		limits    connpool.RetryLimits
		grow      bool // a fourth server is added during the attempts
		wantTried []string
		err       error
	}{
		"the first":             {1, connpool.Retry, connpool.RetryLimits{}, false, []string{"s1"}, nil},
		"the last":              {3, connpool.Retry, connpool.RetryLimits{}, false, []string{"s1", "s2", "s3"}, nil},
		"none":                  {0, connpool.Retry, connpool.RetryLimits{}, false, []string{"s1", "s2", "s3"}, connpool.ErrAttemptsExhausted},
		"no more tries":         {3, connpool.Retry, connpool.RetryLimits{Tries: 2}, false, []string{"s1", "s2"}, connpool.ErrAttemptsExhausted},
		"no more time":          {3, connpool.Retry, connpool.RetryLimits{Timeout: 1}, false, []string{"s1"}, connpool.ErrAttemptsExhausted},
		"given up":              {3, connpool.GiveUp, connpool.RetryLimits{}, false, []string{"s1"}, connpool.ErrAttemptsExhausted},
		"one that came since":   {4, connpool.Retry, connpool.RetryLimits{}, true, []string{"s1", "s2", "s3", "s4"}, nil},
		"that is one too many":  {4, connpool.Retry, connpool.RetryLimits{Tries: 3}, true, []string{"s1", "s2", "s3"}, connpool.ErrAttemptsExhausted},
		"those that were tried": {0, connpool.Retry, connpool.RetryLimits{}, true, []string{"s1", "s2", "s3", "s4"}, connpool.ErrAttemptsExhausted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var current atomic.Pointer[upstream.Pool]
			current.Store(poolWithServers(t, 3, nil))
			c := &fakeAttempter{workingPeer: tt.answers, decision: tt.then}
			if tt.grow {
				c.onAttempt = func() {
					if len(c.tried) == 3 {
						before := current.Load()
						next := poolWithServers(t, 4, before)
						current.Store(next)
						next.TakeOver(before)
					}
				}
			}
			c.Target = &connpool.UpstreamTarget{Name: "u", PeerPool: &current}
			c.Begin(tt.limits, nil)
			if err := c.Run(c); err != tt.err || !slices.Equal(c.tried, tt.wantTried) {
				t.Errorf("tried %v, %v; want %v, %v", c.tried, err, tt.wantTried, tt.err)
			}
			failed := len(c.tried)
			if tt.err == nil {
				failed--
				c.EndAttempt(upstream.AttemptOutcome{Now: c.Now})
			}
			if tt.then == connpool.GiveUp {
				failed = 0
			}
			if c.PickArgs.Peer() != nil || c.numDisabled != failed {
				t.Errorf("%d of %d are disabled, %v is still held", c.numDisabled, failed, c.PickArgs.Peer())
			}
		})
	}
}
