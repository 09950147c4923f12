package otel

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/confine"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

const (
	// maxBatchBytes ends a batch early. Collectors refuse messages over 4 MB by default.
	maxBatchBytes = 1 << 20
	// shutdownTimeout is how long a collector may delay the end of the process.
	shutdownTimeout = 2 * time.Second
	// closeTimeout is how long the exporter of a replaced configuration may keep its spans. It bounds the memory that
	// frequent reloads take while the collector is down.
	closeTimeout = 30 * time.Second

	defaultMaxConcurrency = 16
)

var errQueueFull = errors.New(`the export queue is full; check the collector, or raise "max_concurrency" or "batch_count" in "otel_exporter"`)

// Options holds the dependencies of an Exporter.
type Options struct {
	Log      *errorlog.Logger
	Tasks    *task.Supervisor
	Host     host.Host
	Version  string // weir's version
	Hostname string
	Node     string // the node's name in its cluster, or empty
	ReadFile func(name string) ([]byte, error)

	AllowedUnixSockets *confine.Dirs // the Unix sockets that may be dialed; nil allows all
}

// ExporterGroup holds what the exporters of all configurations of one balancer share. It is safe for concurrent use.
type ExporterGroup struct {
	exportedSpans, droppedSpans     atomic.Uint64
	dropLogLimiter, retryLogLimiter errorlog.WriteErrorLimiter

	ctx           context.Context // canceled when the shutdown has timed out
	cancelExports context.CancelFunc

	mu      task.SlowMutex // Close holds it while the last exports finish
	running map[*Exporter]bool
}

// NewExporterGroup returns a group with no exporters.
func NewExporterGroup() *ExporterGroup {
	s := &ExporterGroup{running: map[*Exporter]bool{}}
	s.ctx, s.cancelExports = context.WithCancel(context.Background())
	return s
}

// SpanCounts returns the number of spans that collectors have accepted and the number that were lost.
func (s *ExporterGroup) SpanCounts() (exported, dropped uint64) {
	return s.exportedSpans.Load(), s.droppedSpans.Load()
}

// Close closes all exporters and waits up to shutdownTimeout until their spans are sent.
func (s *ExporterGroup) Close() {
	defer s.cancelExports()
	defer time.AfterFunc(shutdownTimeout, s.cancelExports).Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := range s.running {
		e.Close()
	}
	for e := range s.running {
		<-e.done
	}
}

// Exporter batches the spans of one configuration and sends them in the background. It is safe for concurrent use.
// Flush and Close do nothing on a nil Exporter.
type Exporter struct {
	group  *ExporterGroup
	conf   *config.OTelExporter
	log    *errorlog.Logger
	tasks  *task.Supervisor
	client *client

	ctx           context.Context // canceled when the group's is, or closeTimeout after Close
	cancelExports context.CancelFunc
	exportSlots   chan struct{} // holds one element for each export in flight
	exports       sync.WaitGroup
	throttle      throttle

	batchShards             []batchShard   // one batch of spans per CPU, like nginx's workers, so that requests do not share a lock
	fullBatches             chan spanBatch // full batches waiting to be sent
	freeBuffers             chan []byte    // buffers of exported batches
	numUnloggedDroppedSpans atomic.Uint64  // number of dropped spans that were not logged yet
	flushRequests           chan struct{}
	closing                 chan struct{}
	done                    chan struct{}
	closeOnce               sync.Once
}

// spanBatch holds protobuf-encoded spans (repeated ScopeSpans.spans fields) for one export request.
type spanBatch struct {
	encodedSpans []byte
	spanCount    int
}

// batchShard holds a batch that is being filled.
type batchShard struct {
	mu sync.Mutex
	spanBatch
	_ [24]byte // pads the shard to a cache line
}

// NewExporter returns an exporter for conf, which must have an otel_exporter block. It does nothing before Start.
func (s *ExporterGroup) NewExporter(conf *config.OTel, o Options) (*Exporter, error) {
	c, err := newClient(conf, &o)
	if err != nil {
		return nil, err
	}
	n := runtime.GOMAXPROCS(0)
	return &Exporter{
		group: s, conf: conf.Exporter, log: o.Log, client: c, batchShards: make([]batchShard, n), fullBatches: make(chan spanBatch, n*conf.Exporter.BatchCount),
		freeBuffers: make(chan []byte, n), flushRequests: make(chan struct{}, 1), closing: make(chan struct{}), done: make(chan struct{}),
		tasks: o.Tasks, exportSlots: make(chan struct{}, maxConcurrency(conf.Exporter)),
	}, nil
}

func maxConcurrency(conf *config.OTelExporter) int {
	return cmp.Or(conf.MaxConcurrency, defaultMaxConcurrency)
}

// Start starts sending spans. e may be nil.
func (e *Exporter) Start() {
	if e == nil {
		return
	}
	e.group.mu.Lock()
	defer e.group.mu.Unlock()
	e.group.running[e] = true
	e.ctx, e.cancelExports = context.WithCancel(e.group.ctx)
	go func() {
		e.tasks.Loop(e.closing, "span exporter", e.run)
		e.exports.Wait()
		e.cancelExports()
		e.client.transport.CloseIdleConnections()
		close(e.done)
		e.group.mu.Lock()
		defer e.group.mu.Unlock()
		delete(e.group.running, e)
	}()
}

// Flush asks the exporter to send its incomplete batches. It does not wait.
func (e *Exporter) Flush() {
	if e == nil {
		return
	}
	select {
	case e.flushRequests <- struct{}{}:
	default:
	}
}

// Close asks the exporter to send the remaining spans and stop. It does not wait, because it may be called from a
// request.
func (e *Exporter) Close() {
	if e == nil {
		return
	}
	e.closeOnce.Do(func() {
		close(e.closing)
		if e.cancelExports != nil { // it was started
			time.AfterFunc(closeTimeout, e.cancelExports)
		}
	})
}

// addSpan appends an encoded span to the batch of the shard that the connection number conn selects. It never waits for
// the collector.
func (e *Exporter) addSpan(conn uint64, span []byte) {
	s := &e.batchShards[conn%uint64(len(e.batchShards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.encodedSpans == nil {
		select {
		case s.encodedSpans = <-e.freeBuffers:
		default:
		}
	}
	s.encodedSpans = protowire.AppendBytes(appendTag(s.encodedSpans, fieldScopeSpansSpans, protowire.BytesType), span)
	s.spanCount++
	if s.spanCount < e.conf.BatchSize && len(s.encodedSpans) < maxBatchBytes {
		return
	}
	select {
	case e.fullBatches <- s.spanBatch:
		s.spanBatch = spanBatch{}
	default:
		e.group.droppedSpans.Add(uint64(s.spanCount))
		e.numUnloggedDroppedSpans.Add(uint64(s.spanCount))
		s.spanBatch = spanBatch{encodedSpans: s.encodedSpans[:0]}
	}
}

func (e *Exporter) run() {
	ticker := time.NewTicker(e.conf.Interval)
	defer ticker.Stop()
	for {
		select {
		case b := <-e.fullBatches:
			e.send(b)
		case <-ticker.C:
			e.sendAll()
		case <-e.flushRequests:
			e.sendAll()
		case <-e.closing:
			e.sendAll()
			return
		}
	}
}

// sendAll sends the queued batches and then the incomplete ones, which it combines if they fit into one.
func (e *Exporter) sendAll() {
	for range len(e.fullBatches) {
		e.send(<-e.fullBatches)
	}
	var all spanBatch
	for i := range e.batchShards {
		s := &e.batchShards[i]
		s.mu.Lock()
		b := s.spanBatch
		s.spanBatch = spanBatch{}
		s.mu.Unlock()
		if all.spanCount == 0 || all.spanCount+b.spanCount > e.conf.BatchSize || len(all.encodedSpans)+len(b.encodedSpans) > maxBatchBytes {
			e.send(all)
			all = b
		} else {
			all = spanBatch{append(all.encodedSpans, b.encodedSpans...), all.spanCount + b.spanCount}
		}
	}
	e.send(all)
}

// send starts the export of a batch, after waiting for a free slot. Meanwhile the queue takes new batches.
func (e *Exporter) send(b spanBatch) {
	if b.spanCount == 0 {
		return
	}
	e.exportSlots <- struct{}{}
	e.exports.Go(func() {
		defer func() { <-e.exportSlots }()
		defer e.tasks.Recover("span export")
		e.export(b)
	})
}

// export delivers a batch and counts the result.
func (e *Exporter) export(b spanBatch) {
	accepted, isBufferFree, err := e.exportWithRetries(b)
	if isBufferFree {
		select {
		case e.freeBuffers <- b.encodedSpans[:0]:
		default:
		}
	}
	dropped := uint64(b.spanCount - accepted)
	e.group.exportedSpans.Add(uint64(accepted))
	e.group.droppedSpans.Add(dropped)
	if e.numUnloggedDroppedSpans.Add(dropped) == 0 || !e.group.dropLogLimiter.Allow() {
		return
	}
	e.log.Logf(errorlog.Error, 0, "OpenTelemetry export to %s failed, %d spans dropped: %v",
		e.conf.Endpoint, e.numUnloggedDroppedSpans.Swap(0), cmp.Or(err, errQueueFull))
}

func (e *Exporter) logRetry(err error) {
	if e.group.retryLogLimiter.Allow() {
		e.log.Logf(errorlog.Error, 0, "OpenTelemetry export to %s failed, retrying: %v", e.conf.Endpoint, err)
	}
}
