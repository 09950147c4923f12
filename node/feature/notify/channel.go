package notify

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

const (
	// pollInterval is how often the sender collects the health summary, and the others look for the sender.
	pollInterval = 2 * time.Second
	// discoveryTime is how long a node of a cluster looks for the others before it may become the sender.
	discoveryTime = 5 * time.Second
	// A program runs at most runBurst times in a row, and then once per runInterval.
	runBurst    = 5
	runInterval = time.Minute
)

var retryBackoff = retry.Backoff{Min: 5 * time.Second, Max: 5 * time.Minute}

// channel is one notify directive.
type channel struct {
	svc  *Service
	name string
	wake chan struct{}

	// Only run uses these fields.
	observer        observer
	limiter         runLimiter
	senderID        string
	publishedDigest uint64

	mu          sync.Mutex
	conf        *config.Notifier
	ledger      ledger
	self        admin.NodeName
	isSender    bool
	activeUntil time.Time // when other nodes stop relying on run
	failures    int       // of consecutive runs
	lastError   error
	retryAt     time.Time
}

func newChannel(svc *Service, name string) *channel {
	return &channel{svc: svc, name: name, wake: make(chan struct{}, 1), ledger: ledger{}}
}

// configure sets the directive. A reload may follow a repair, so it ends the wait for a retry.
func (c *channel) configure(conf *config.Notifier) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conf != c.conf {
		c.retryAt = time.Time{}
	}
	c.conf = conf
}

func (c *channel) config() *config.Notifier {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conf
}

func (c *channel) merge(other ledger) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledger.merge(other, time.Now())
}

func (c *channel) copyLedger() ledger {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.ledger)
}

// failure returns the error of the last run.
func (c *channel) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastError
}

// markActive tells other nodes that the loop will be heard of again within d.
func (c *channel) markActive(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.activeUntil = time.Now().Add(d)
}

func (c *channel) run(ctx context.Context) {
	defer c.markActive(-1)
	began := time.Now()
	if c.svc.cluster.Config() != nil && !tick.Sleep(ctx, discoveryTime) {
		return
	}
	for {
		interval := c.svc.scaled(pollInterval)
		c.markActive(interval + stallTimeout)
		isSender := c.chooseSender(ctx)
		if isSender {
			c.observe(ctx, time.Since(began) < settlingTime)
		} else {
			c.observer = observer{}
		}
		c.recordReturns()
		c.publish(ctx)
		c.deliver(ctx, isSender)
		c.publish(ctx)
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-tick.Next(interval):
		}
	}
}

// observe brings the ledger up to date with the health summary.
func (c *channel) observe(ctx context.Context, isSettling bool) {
	s := c.svc
	health := s.health.Get(pollInterval/2, func() monitor.Health { return s.collectHealth(ctx) })
	if ctx.Err() != nil {
		return
	}
	seen := observation{now: time.Now(), health: health, nodes: s.env.Nodes(), isSettling: isSettling}
	c.mu.Lock()
	defer c.mu.Unlock()
	least := admin.Severity(c.conf.Severity)
	c.ledger.merge(nil, seen.now)
	c.observer.update(c.ledger, &seen, least)
	if least != admin.Critical {
		s.failovers.addTo(c.ledger, seen.now)
	}
}

func (c *channel) recordReturns() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if admin.Severity(c.conf.Severity) != admin.Critical {
		c.svc.failovers.addReturnsTo(c.ledger, time.Now())
	}
}

// deliver runs the program with the events that are due. If it has failed and has nothing to deliver, it gets a test message instead, since
// only a run can show that it works again.
func (c *channel) deliver(ctx context.Context, isSender bool) {
	c.mu.Lock()
	var due []record
	if isSender {
		due = c.ledger.due()
	}
	isNeeded := (len(due) > 0 || c.failures > 0) && !time.Now().Before(c.retryAt)
	c.mu.Unlock()
	if !isNeeded || ctx.Err() != nil || !c.limiter.allow(time.Now()) {
		return
	}
	m := c.svc.newMessage()
	included := m.addRecords(due, c.observer.unrecorded)
	if len(due) == 0 {
		m.addTest("notifications from " + c.svc.subject() + " work again")
	}
	c.markActive(c.config().Timeout + stallTimeout)
	if _, err := c.runProgram(ctx, m); err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledger.markDelivered(due[:included], time.Now())
}

// runProgram runs the program once, and records whether it works.
func (c *channel) runProgram(ctx context.Context, m *message) (output string, err error) {
	input, err := m.input()
	if err != nil {
		return "", err
	}
	env := c.svc.env
	output, err = env.RunProgram(ctx, &c.config().Program, input)
	switch {
	case err == nil:
		env.Log.Logf(errorlog.Notice, 0, "notification program %q has sent %q", c.name, m.Summary)
	case ctx.Err() != nil:
		return output, err
	default:
		env.Log.Logf(errorlog.Error, 0, "notification program %q has failed to send %q: %v; its output: %q", c.name, m.Summary, err, output)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastError = err
	if err == nil {
		c.failures = 0
		c.retryAt = time.Time{}
	} else {
		c.failures++
		c.retryAt = time.Now().Add(retryBackoff.Delay(c.failures))
	}
	return output, err
}

// runLimiter is a token bucket for the runs of a program. The zero value is full.
type runLimiter struct {
	fullAt time.Time
}

func (l *runLimiter) allow(now time.Time) bool {
	debt := max(l.fullAt.Sub(now), 0)
	if debt > (runBurst-1)*runInterval {
		return false
	}
	l.fullAt = now.Add(debt + runInterval)
	return true
}
