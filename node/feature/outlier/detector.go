// Package outlier ejects upstream servers whose error rate or latency is far worse than that of the others.
//
//	detect.go    the statistical test, on the counts of the last seconds
//	document.go  an upstream's ejections as a replicated document: their length and their limit
//	detector.go  collects the counts of all nodes on the leader, and applies the ejections on every node
//
// Only the leader ejects, so that all nodes agree and the limit holds for the whole cluster. A node without a quorum lets its
// ejections expire and gets no new ones. The counts are those that package upstream keeps anyway, so requests pay nothing.
package outlier

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/store"
)

// Report holds the counts of a node's proxy attempts since its previous report, by upstream and server address. It is
// the response of an RPC (docs/internals/formats.md).
type Report map[config.UpstreamKey]attemptsByAddr

// Options holds the dependencies of a Detector.
type Options struct {
	Store    *store.Store
	Balancer balancerAPI
	Log      *errorlog.Logger
	// CollectReports calls Detector.Report on every node that has the cluster's current state, and returns the results.
	CollectReports func(context.Context) []Report
	// RunsCommittedConfig reports whether an upstream that this node lacks was deleted.
	RunsCommittedConfig func() bool
}

// Detector runs outlier detection on one node. Its methods are safe for concurrent use.
type Detector struct {
	opts          Options
	balancer      balancerAPI
	configChanged chan struct{}
	windows       map[config.UpstreamKey]*recentAttempts // recent attempt counts; used only by Run, on the leader
	windowSeconds int                                    // for how long windows has been filled; an upstream without attempts in that time has none
	monitored     atomic.Pointer[monitoredConfig]

	mu                 sync.Mutex
	running            bool // Run has started
	appliedEjections   map[config.UpstreamKey][]upstream.Ejection
	lastErrors         map[string]string // last error by action and upstream, so that a repeated error is logged once
	countsAtLastReport Report            // the cumulative counts at the time of the previous Report
	lastReportTime     time.Time
}

// NewDetector returns a Detector that has not applied any ejection yet.
func NewDetector(o Options) *Detector {
	return &Detector{opts: o, balancer: o.Balancer, configChanged: make(chan struct{}, 1), lastErrors: map[string]string{}}
}

// monitoredConfig holds the upstreams of a configuration that have outlier detection.
type monitoredConfig struct {
	source    *config.Config
	upstreams map[config.UpstreamKey]*config.Upstream
}

// monitoredUpstreams returns the active upstreams that have outlier detection. The result is read-only.
func (d *Detector) monitoredUpstreams() map[config.UpstreamKey]*config.Upstream {
	source := d.balancer.Config()
	if source == nil {
		return nil
	}
	if known := d.monitored.Load(); known != nil && known.source == source {
		return known.upstreams
	}
	upstreams := map[config.UpstreamKey]*config.Upstream{}
	for _, u := range source.Upstreams() {
		if u.Outlier.Enabled() {
			upstreams[u.Key()] = u
		}
	}
	d.monitored.Store(&monitoredConfig{source, upstreams})
	return upstreams
}

// upstreamsWithEjections returns the sorted keys of the upstreams that have stored ejections, and others.
func (d *Detector) upstreamsWithEjections(others []config.UpstreamKey) []config.UpstreamKey {
	for _, entry := range d.opts.Store.List(keyPrefix) {
		others = append(others, config.UpstreamKey(strings.TrimPrefix(entry.Key, keyPrefix)))
	}
	slices.Sort(others)
	return slices.Compact(others)
}

// ConfigChanged reapplies the current server ejections after a configuration reload.
func (d *Detector) ConfigChanged() {
	d.applyEjections(time.Now())
	select {
	case d.configChanged <- struct{}{}:
	default:
	}
}

// Run applies the stored server ejections and, on the leader, decides on new ones, until ctx is done. It sets no timer
// while no upstream has outlier detection or stored ejections. In an upgrade it must start after this process has taken over, or
// the counters inherited from the old process would be reported as new attempts.
func (d *Detector) Run(ctx context.Context) {
	d.mu.Lock()
	d.running = true
	d.mu.Unlock()
	var due <-chan time.Time
	for {
		changed := d.opts.Store.Changed()
		if len(d.monitoredUpstreams()) > 0 || len(d.opts.Store.List(keyPrefix)) > 0 {
			if due == nil {
				due = time.After(time.Second)
			}
			d.applyEjections(time.Now())
		}
		select {
		case <-ctx.Done():
			return
		case <-d.configChanged:
		case <-changed:
		case <-due:
			due = nil
			d.deleteUnusedEjections(ctx)
			d.detect(ctx, time.Now().UTC().Truncate(time.Millisecond))
		}
	}
}

// upOrEjectedAddrs returns the addresses of an upstream's non-backup servers that are up or ejected as outliers. It
// omits those that max_fails has disabled, so that an ejected server returns when the others fail outright.
func (d *Detector) upOrEjectedAddrs(key config.UpstreamKey) map[string]bool {
	addrs := map[string]bool{}
	for _, p := range d.balancer.PeersOf(key) {
		if !p.Backup {
			addrs[p.AddrText] = true
		}
	}
	for _, p := range d.balancer.UnavailablePeers(key) {
		if p.State != upstream.StateEjected {
			delete(addrs, p.AddrText)
		}
	}
	return addrs
}

// ejectedOrDownAddrs returns the addresses whose past says nothing about their return. A server that is down is usually being restarted.
func (d *Detector) ejectedOrDownAddrs(key config.UpstreamKey, ejected []upstream.Ejection) (addrs []string) {
	for _, e := range ejected {
		addrs = append(addrs, e.Addr)
	}
	for _, p := range d.balancer.UnavailablePeers(key) {
		if p.State == upstream.StateDown {
			addrs = append(addrs, p.AddrText)
		}
	}
	return addrs
}

// omitUnrecovered removes from usable the servers without an ejection record that max_fails has disabled and that have not answered
// since. Otherwise an ejection that was lifted for lack of other servers would return whenever fail_timeout ends.
func (d *Detector) omitUnrecovered(key config.UpstreamKey, doc *ejectionDocument, usable map[string]bool) {
	for _, p := range d.balancer.PeersOf(key) {
		hasRecord := func(r ejectionRecord) bool { return r.Addr == p.AddrText }
		if !p.Backup && p.IsDisabledByMaxFails() && !slices.ContainsFunc(doc.Records, hasRecord) {
			delete(usable, p.AddrText)
		}
	}
}

// applyEjections passes the ejections that are active at time now to the balancer, and logs what has changed.
func (d *Detector) applyEjections(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	applied := map[config.UpstreamKey][]upstream.Ejection{}
	monitored := d.monitoredUpstreams()
	for _, key := range d.upstreamsWithEjections(slices.Collect(maps.Keys(d.appliedEjections))) {
		conf := monitored[key]
		if conf == nil {
			d.setEjections(key, nil) // they must not return if a reload enables detection again
			continue
		}
		doc, _, err := storedEjections(key).Read(d.opts.Store)
		d.logOnce("read", key, err)
		if err == nil && len(doc.Records) > 0 {
			usable := d.upOrEjectedAddrs(key)
			d.omitUnrecovered(key, &doc, usable)
			applied[key], _ = doc.activeEjections(now, &conf.Outlier, usable)
		}
		d.setEjections(key, applied[key])
		for _, e := range d.appliedEjections[key] {
			if !slices.Contains(applied[key], e) {
				d.opts.Log.Logf(errorlog.Notice, 0, "upstream %q: server %s is no longer ejected", key, e.Addr)
			}
		}
		for _, e := range applied[key] {
			if !slices.Contains(d.appliedEjections[key], e) {
				d.opts.Log.Logf(errorlog.Error, 0, "upstream %q: server %s is an outlier: %s", key, e.Addr, e.Reason)
			}
		}
	}
	d.appliedEjections = applied
}

func (d *Detector) setEjections(key config.UpstreamKey, list []upstream.Ejection) {
	if u := d.balancer.Upstream(key); u != nil {
		u.SetEjections(list)
	}
}

// logOnce logs err unless the same action on this upstream last failed with the same error. d.mu must be held.
func (d *Detector) logOnce(action string, key config.UpstreamKey, err error) {
	id := action + " " + string(key)
	if err == nil {
		delete(d.lastErrors, id)
	} else if d.lastErrors[id] != err.Error() {
		d.lastErrors[id] = err.Error()
		d.opts.Log.Logf(errorlog.Error, 0, "upstream %q: cannot %s the outlier ejections: %v", key, action, err)
	}
}

// maxReportPeriod is the longest period that a Report covers. Older attempts would be mistaken for those of the last
// second.
const maxReportPeriod = 5 * time.Second

// Report returns the counts of this node's proxy attempts since the previous call.
func (d *Detector) Report() Report {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.running {
		return nil
	}
	totals := Report{}
	report := Report{}
	isRecent := time.Since(d.lastReportTime) < maxReportPeriod
	for key := range d.monitoredUpstreams() {
		u := d.balancer.Upstream(key)
		if u == nil || u.Pool() == nil {
			continue
		}
		totals[key] = nil
		if u.Pool().WasUsed() {
			totals[key] = u.Pool().OutcomesByAddr()
		}
		if earlier, isKnown := d.countsAtLastReport[key]; isKnown && isRecent {
			if increase := totals[key].increaseSince(earlier); len(increase) > 0 {
				report[key] = increase
			}
		}
	}
	d.countsAtLastReport = totals
	d.lastReportTime = time.Now()
	return report
}

// writeTimeout limits the write of new ejections. A failed write is retried by the next second's detection.
const writeTimeout = 5 * time.Second

// detect adds the last second of proxy attempts on all nodes to the sliding windows, and stores the resulting
// ejections.
func (d *Detector) detect(ctx context.Context, now time.Time) {
	before := d.windows
	elapsed := d.windowSeconds
	d.windows = nil
	d.windowSeconds = 0
	if !d.allNodesSupportEjection() || !d.opts.Store.IsLeader() {
		return
	}
	d.windows = map[config.UpstreamKey]*recentAttempts{}
	d.windowSeconds = min(elapsed+1, maxWindowSeconds)
	reports := d.opts.CollectReports(ctx)
	active := slices.Collect(maps.Keys(before))
	for _, r := range reports {
		active = slices.AppendSeq(active, maps.Keys(r))
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	monitored := d.monitoredUpstreams()
	for _, key := range d.upstreamsWithEjections(active) {
		conf := monitored[key]
		if conf == nil {
			continue
		}
		doc, revision, err := storedEjections(key).Read(d.opts.Store)
		if err != nil {
			continue // skip this upstream; applyEjections logs the read error
		}
		ofNodes := make([]attemptsByAddr, len(reports))
		for i, r := range reports {
			ofNodes[i] = r[key]
		}
		usable := d.upOrEjectedAddrs(key)
		w := before[key]
		if w == nil {
			w = newRecentAttempts(elapsed)
		}
		ejected, _ := doc.activeEjections(now, &conf.Outlier, usable)
		w.push(d.ejectedOrDownAddrs(key, ejected), ofNodes...)
		if len(w.windows) > 0 {
			d.windows[key] = w
		}
		if doc.ejectOutliers(now, &conf.Outlier, usable, w.outliers(conf)) {
			d.writeEjections(ctx, key, &doc, revision)
		}
	}
}

// deleteUnusedEjections makes the leader delete the stored ejections of upstreams that were deleted or no longer have outlier detection.
func (d *Detector) deleteUnusedEjections(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	monitored := d.monitoredUpstreams()
	for _, entry := range d.opts.Store.List(keyPrefix) {
		key := config.UpstreamKey(strings.TrimPrefix(entry.Key, keyPrefix))
		if monitored[key] == nil && d.opts.Store.IsLeader() && d.opts.RunsCommittedConfig() {
			d.writeEjections(ctx, key, &ejectionDocument{}, entry.Revision)
		}
	}
}

// allNodesSupportEjection reports whether all nodes run a weir version that can replicate outlier ejections. If not, every
// node logs a message, because the leader itself may be the outdated node.
func (d *Detector) allNodesSupportEjection() bool {
	err := d.opts.Store.CheckNodeVersions()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil && len(d.lastErrors) == 0 {
		return true
	}
	for key := range d.monitoredUpstreams() {
		d.logOnce("replicate", key, err)
	}
	return err == nil
}

func (d *Detector) writeEjections(ctx context.Context, key config.UpstreamKey, doc *ejectionDocument, revision uint64) {
	write := storedEjections(key).Put(doc)
	if len(doc.Records) == 0 {
		write = storedEjections(key).Delete()
	}
	_, err := d.opts.Store.Write(ctx, write.If(revision))
	if !errors.Is(err, store.ErrConflict) && !errors.Is(err, context.Canceled) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.logOnce("store", key, err)
	}
}
