package client

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"

	"github.com/weir-lb/weir/internal/task"
)

// Thresholds for running the garbage collector after a burst of new connections; see memoryTrimmer. A setup is a TLS
// handshake, which leaves up to 60 KB of garbage, or a new goroutine.
const (
	// A burst has at least minSetupsInBurst setups, and is over when they drop to maxSetupsPerSecondAfterBurst.
	minSetupsInBurst             = 500
	maxSetupsPerSecondAfterBurst = 20
	// Fewer setups, such as the last ones of a slow burst, are worth a collection once none has followed for pauseSeconds.
	minSetupsBeforePause = 50
	pauseSeconds         = 3
	// While a burst of requests reuses this many goroutines, their stacks and pooled buffers are not garbage.
	minWorkersReusedInBurst = 256
)

// memoryTrimmer frees memory after a burst of handshakes or new long-lived connections. A handshake leaves garbage and
// a grown stack, several times what the idle connection needs, and a new goroutine leaves a stack that is larger than
// it needs to wait. The garbage collector is paced by allocation, so a quiet process would not collect for minutes.
// Only one goroutine may call trim.
type memoryTrimmer struct {
	recentSetups        atomic.Int64 // handshakes and new goroutines since the last check
	setupsSinceTrim     int64
	secondsWithoutSetup int

	tlsConns     atomic.Int64 // open TLS connections, including those in their handshake
	tlsConnsAtGC atomic.Int64 // tlsConns at the last step of addTLSConn, or at the last trim
}

// recordConnSetup counts a handshake or a new connection goroutine.
func (t *memoryTrimmer) recordConnSetup() { t.recentSetups.Add(1) }

// shouldTrim is called once a second and reports whether to run the garbage collector.
func (t *memoryTrimmer) shouldTrim(workersReused int) bool {
	recent := t.recentSetups.Swap(0)
	t.setupsSinceTrim += recent
	t.secondsWithoutSetup++
	if recent > 0 {
		t.secondsWithoutSetup = 0
	}
	burstEnded := t.setupsSinceTrim >= minSetupsInBurst && recent <= maxSetupsPerSecondAfterBurst
	paused := t.setupsSinceTrim >= minSetupsBeforePause && t.secondsWithoutSetup >= pauseSeconds
	due := burstEnded || paused
	if !due || workersReused >= minWorkersReusedInBurst {
		return false
	}
	t.tlsConnsAtGC.Store(t.tlsConns.Load())
	t.setupsSinceTrim = 0
	return true
}

// trim returns memory to the OS if shouldTrim reports that it is due. That takes two collections, because one only
// halves a goroutine's stack, and does not empty a sync.Pool.
func (t *memoryTrimmer) trim(workersReused int) {
	if t.shouldTrim(workersReused) {
		runtime.GC()
		debug.FreeOSMemory()
	}
}

// The few objects that outlast a handshake are scattered among its garbage, and keep those pages from being returned to
// the OS. So while TLS connections accumulate, a small heap is collected after every tlsConnsPerGC of them, and later
// ones fill the gaps. With 2,000 connections that saves a third of the peak memory and up to a quarter of what remains.
// In a large heap, the gaps matter less and a collection costs more.
const (
	tlsConnsPerGC     = 100
	maxSmallHeapBytes = 24 << 20
)

// addTLSConn counts a connection that starts its handshake, and starts a collection if one is due.
func (t *memoryTrimmer) addTLSConn(tasks *task.Supervisor) {
	if t.countTLSConn() && liveHeapBytes() <= maxSmallHeapBytes {
		go tasks.Do("garbage collection", runtime.GC)
	}
}

// countTLSConn counts a connection and reports whether their number has grown by another tlsConnsPerGC. Connections that
// only replace closed ones never cause that.
func (t *memoryTrimmer) countTLSConn() (grown bool) {
	open := t.tlsConns.Add(1)
	previous := t.tlsConnsAtGC.Load()
	return open >= previous+tlsConnsPerGC && t.tlsConnsAtGC.CompareAndSwap(previous, open)
}

// removeTLSConn undoes addTLSConn when the connection has closed.
func (t *memoryTrimmer) removeTLSConn() { t.tlsConns.Add(-1) }

// liveHeapBytes returns the size of the objects that the last collection found in use.
func liveHeapBytes() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
