package health

import (
	"container/heap"
	"math"
	"time"
)

const (
	forever time.Duration = math.MaxInt64

	// firstProbeGap spaces out the first probes of many new peers.
	firstProbeGap = time.Millisecond
	// While a check's status is changing, it repeats after a fraction of its interval, within these bounds.
	fastIntervalDivisor = 5
	minFastInterval     = 100 * time.Millisecond
	maxFastInterval     = time.Second
	// Non-urgent probes are batched on clock ticks, because a wakeup costs more than a probe.
	maxTick          = 250 * time.Millisecond
	ticksPerInterval = 20
)

// taskQueue orders probe tasks by due time. It implements heap.Interface.
type taskQueue []*probeTask

func (q taskQueue) Len() int           { return len(q) }
func (q taskQueue) Less(i, j int) bool { return q[i].due.Before(q[j].due) }
func (q taskQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

// Push implements heap.Interface.
func (q *taskQueue) Push(x any) {
	t := x.(*probeTask)
	t.index = len(*q)
	*q = append(*q, t)
}

// Pop implements heap.Interface.
func (q *taskQueue) Pop() any {
	last := len(*q) - 1
	t := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	t.index = -1
	return t
}

// schedule queues t to run at the given time. c.mu must be held.
func (c *Checker) schedule(t *probeTask, at time.Time) {
	t.due = at
	heap.Push(&c.queue, t)
	if t.index == 0 {
		c.wakeLoop()
	}
}

// wakeLoop wakes the run goroutine.
func (c *Checker) wakeLoop() {
	select {
	case c.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// unschedule removes t from the queue if it is queued. c.mu must be held.
func (c *Checker) unschedule(t *probeTask) {
	if t.index >= 0 {
		heap.Remove(&c.queue, t.index)
	}
}

// run starts probes as they become due, until the checker is closed.
func (c *Checker) run() {
	defer c.wg.Done()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case id := <-c.suspects:
			c.Suspect(id)
		case <-c.wake:
		case <-timer.C:
		}
		timer.Reset(c.startDueProbes())
	}
}

// startDueProbes starts all due probes and returns the time until more work is due.
func (c *Checker) startDueProbes() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	idle := min(c.sweep(now), c.expireHoldDowns(now))
	for len(c.queue) > 0 {
		next := c.queue[0]
		if wait := next.due.Sub(now); wait > 0 {
			return min(wait, idle)
		}
		heap.Pop(&c.queue)
		if next.endpoint == nil {
			next.endpoint = newEndpoint(next.peer.peer, next.check)
		}
		next.busy, next.repeat, next.startedAt = true, false, now
		c.wg.Add(1)
		go c.probe(next, next.check)
	}
	return idle
}

// nextProbeTime returns when t is due again. The second probe comes early by a per-task fraction of the interval, which
// spreads out tasks that started together. In a cluster, probes are aligned to the wall clock instead.
func (c *Checker) nextProbeTime(t *probeTask, now time.Time, jitter time.Duration) time.Time {
	check := t.check
	wait := check.Interval
	switch {
	case t.repeat:
		wait, jitter = 0, 0
	case t.tally.isChanging() && t.urgent:
		wait, jitter = min(check.Interval, minFastInterval), 0
	case t.tally.isChanging():
		wait = min(check.Interval, max(check.Interval/fastIntervalDivisor, minFastInterval), maxFastInterval)
	case !c.nodes.isStandalone() && check.Jitter == 0:
		return t.nextAlignedTime(now)
	case !t.staggered:
		t.staggered = true
		wait -= time.Duration(float64(check.Interval) * phase(t.number))
	}
	at := t.due.Add(wait + jitter)
	if at.Before(now) { // the probe took longer than the interval
		at = now.Add(jitter)
	}
	if t.tally.isChanging() || t.repeat {
		return at
	}
	return t.roundUpToTick(at)
}

// roundUpToTick returns the first tick at or after at.
func (t *probeTask) roundUpToTick(at time.Time) time.Time {
	length := int64(min(t.check.Interval/ticksPerInterval, maxTick))
	if past := at.UnixNano() % length; past > 0 {
		return at.Add(time.Duration(length - past))
	}
	return at
}

// nextAlignedTime returns the task's next wall-clock slot. Each peer has its own offset, and its probers are spread
// over the interval. The result is at least half an interval after the previous slot.
func (t *probeTask) nextAlignedTime(now time.Time) time.Time {
	s, interval := t.peer, int64(t.check.Interval)
	part := float64(s.key>>11) / (1 << 53)
	if rank := s.probers.rank(); rank > 0 {
		part += float64(rank) / float64(s.probers.n)
	}
	from := now.UnixNano()
	if earliest := t.due.UnixNano() + interval/2; !t.due.IsZero() && earliest > from {
		from = earliest
	}
	first := int64(part * float64(interval))
	periods := (from-first)/interval + 1
	return t.roundUpToTick(now.Add(time.Duration(first + periods*interval - now.UnixNano())))
}

// phase returns the nth point of a low-discrepancy sequence in [0, 1): any prefix of it is evenly spread.
func phase(n int) float64 {
	const golden = 0.6180339887498949
	_, fraction := math.Modf(float64(n) * golden)
	return fraction
}
