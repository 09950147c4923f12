package datagram

import (
	"errors"
	"math"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/epoll"
	"github.com/weir-lb/weir/lb/wire"
)

// Options configures a Listener.
type Options struct {
	FlowOpener FlowOpener
	MaxFlows   int       // 0 means 65,536
	Budget     *FDBudget // descriptor limit shared with other listeners, which may allow fewer than MaxFlows; if nil, the listener gets its own
	// ReportError receives non-fatal errors, each of which loses at most one datagram.
	ReportError func(error)
	Tasks       *task.Supervisor // may be nil
}

// Listener proxies the datagrams of one listening socket.
type Listener struct {
	Options
	socket    *os.File // referenced to keep its descriptor open
	fd        int
	boundAddr netip.AddrPort
	closing   atomic.Bool
	paused    atomic.Bool   // client datagrams are not being read; see Pause
	stop      chan struct{} // closed by Close
	done      chan struct{}

	// The following fields belong to the serve goroutine.
	epoll                    *epoll.Instance
	handleEventsFunc         func([]epoll.Event) // the method value l.handleEvents, created once to avoid allocations
	now                      int64
	requestBatch             *messageBatch
	firstDatagramIovecs      [2]unix.Iovec // sends a flow's FirstDatagramPrefix and its first payload as one datagram
	responseBatch            *messageBatch
	numUnsentResponses       int
	flowsByClient            map[clientKey]*activeFlow
	flowsByFD                []*activeFlow
	numFlows                 atomic.Int64 // atomic because other listeners that share the FDBudget read it
	retryDatagramBytes       int          // total size of the flows' datagramSavedForRetry
	lruLists                 []*lruList
	lastDropReportAt         int64
	nextFlowExpiryAt         int64 // when expireFlows must run next; 0 means never
	backlog                  newClientBacklog
	pollRound                int // counts the polls of the sockets; incremented by each handleEvents call
	datagramsInPollRound     int
	datagramsByOpeningClient map[clientKey][][]byte // clients in OpenAsync, with their buffered datagrams
	throttledFlows           []*activeFlow          // flows paused by their download rate, earliest due first

	hasPendingWork    atomic.Bool // wakes the serve goroutine: an asynchronous open has finished, a query waits, or the descriptor budget is exceeded
	mu                sync.Mutex
	flowQueries       []chan []clientKey // see EachFlow
	asyncOpenResults  []asyncOpenResult
	asyncOpensStopped bool // the listener is shutting down and accepts no more asyncOpenResults
}

// maxNewFlowsPerPoll is how many queued clients get a flow before the sockets are polled again.
const maxNewFlowsPerPoll = 8

// Serve proxies a socket's datagrams until Close. The caller still owns the socket and must not close it earlier. It
// should be in blocking mode, so that Go's netpoller does not also wake up for it.
func Serve(socket *os.File, o Options) (*Listener, error) {
	if o.MaxFlows == 0 {
		o.MaxFlows = 1 << 16
	}
	if o.Budget == nil {
		o.Budget = NewFDBudget()
	}
	l := &Listener{
		Options: o, socket: socket, stop: make(chan struct{}), done: make(chan struct{}),
		flowsByClient: make(map[clientKey]*activeFlow), datagramsByOpeningClient: make(map[clientKey][][]byte),
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	var initErr error
	err = raw.Control(func(fd uintptr) { initErr = l.init(int(fd)) })
	err = errors.Join(err, initErr)
	if err != nil {
		return nil, errors.Join(err, l.free())
	}
	l.Budget.add(l)
	go l.serve()
	return l, nil
}

// init allocates what the serve goroutine needs.
func (l *Listener) init(fd int) (err error) {
	l.fd = fd
	at, err := unix.Getsockname(fd)
	if err != nil {
		return os.NewSyscallError("getsockname", err)
	}
	switch at := at.(type) {
	case *unix.SockaddrInet4:
		l.boundAddr = netip.AddrPortFrom(netip.AddrFrom4(at.Addr), uint16(at.Port))
	case *unix.SockaddrInet6:
		l.boundAddr = netip.AddrPortFrom(addrWithZone(at.Addr, at.ZoneId), uint16(at.Port))
	}
	if l.boundAddr.Addr().IsUnspecified() { // on a wildcard socket, request each datagram's destination address, since clients may send to different ones
		level := unix.IPPROTO_IP
		option := unix.IP_PKTINFO
		if l.boundAddr.Addr().Is6() {
			level = unix.IPPROTO_IPV6
			option = unix.IPV6_RECVPKTINFO
		}
		if err := unix.SetsockoptInt(fd, level, option, 1); err != nil {
			return os.NewSyscallError("setsockopt(IP_PKTINFO)", err)
		}
	}
	l.requestBatch, err = newMessageBatch(true)
	if err != nil {
		return err
	}
	l.responseBatch, err = newMessageBatch(false)
	if err != nil {
		return err
	}
	l.epoll, err = epoll.Open(host.Host{})
	if err != nil {
		return err
	}
	return l.epoll.Add(fd, epoll.Readable)
}

func (l *Listener) free() error {
	var errs []error
	if l.epoll != nil {
		errs = append(errs, l.epoll.Close())
	}
	for _, b := range []*messageBatch{l.requestBatch, l.responseBatch} {
		if b != nil {
			errs = append(errs, b.free())
		}
	}
	return errors.Join(errs...)
}

// Close closes all flows and returns once the socket is no longer in use.
func (l *Listener) Close() error {
	if !l.closing.Swap(true) {
		close(l.stop)
	}
	err := l.epoll.Close()
	<-l.done
	return err
}

const taskName = "UDP listener"

func (l *Listener) serve() {
	defer close(l.done)
	l.Tasks.Loop(l.stop, taskName, l.runEventLoop)
	l.Tasks.Do(taskName, l.release)
}

// runEventLoop handles events until the listener is closed.
func (l *Listener) runEventLoop() {
	l.handleEventsFunc = l.handleEvents
	l.numUnsentResponses = 0 // after a panic, drop the batch that may have caused it
	for {
		err := l.epoll.Wait(l.handleEventsUntilIdle)
		l.now = wire.Now()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		l.runPendingWork()
		l.expireFlows()
	}
}

// release closes the flows and frees the buffers.
func (l *Listener) release() {
	l.dropAsyncOpenResults()
	defer l.Budget.remove(l)
	for _, f := range l.flowsByFD {
		if f != nil {
			l.closeFlow(f, ErrClosed)
		}
	}
	l.reportError(errors.Join(l.requestBatch.free(), l.responseBatch.free()))
}

func (l *Listener) reportError(err error) {
	if err != nil && l.ReportError != nil {
		l.ReportError(err)
	}
}

// reportDrop reports why a datagram was dropped, at most once a second, since clients can trigger drops at will.
func (l *Listener) reportDrop(err error) {
	if l.lastDropReportAt == 0 || l.now-l.lastDropReportAt >= int64(time.Second) {
		l.lastDropReportAt = l.now
		l.reportError(err)
	}
}

// handleEventsUntilIdle handles ready sockets and polls again until none has datagrams.
func (l *Listener) handleEventsUntilIdle(list []epoll.Event) {
	l.handleEvents(list)
	for before := 0; (l.pollRound != before || l.backlog.nonEmpty()) && !l.closing.Load(); {
		before = l.pollRound
		l.openBackloggedFlows()
		l.sleepToBatchDatagrams()
		l.reportError(l.epoll.Poll(l.handleEventsFunc))
	}
}

// handleEvents runs one round: it reads up to a batch from each ready socket.
func (l *Listener) handleEvents(list []epoll.Event) {
	l.pollRound++
	l.datagramsInPollRound = 0
	l.now = wire.Now()
	if l.nextFlowExpiryAt > 0 && l.now >= l.nextFlowExpiryAt { // under constant load the epoll deadline may never fire, so check here too
		l.expireFlows()
	}
	if l.hasPendingWork.Load() {
		l.runPendingWork()
	}
	clients := false
	for _, e := range list {
		if fd := int(e.Fd); fd == l.fd {
			clients = !l.paused.Load()
		} else if fd < len(l.flowsByFD) && l.flowsByFD[fd] != nil {
			l.readResponses(l.flowsByFD[fd])
		}
	}
	l.flushResponses()
	if clients {
		l.readRequests()
	}
}

// readResponses reads datagrams from a flow's server: usually just one, or a whole batch if its socket was also
// readable in the previous poll.
func (l *Listener) readResponses(f *activeFlow) {
	n, err := l.responseBatch.receive(int(f.upstreamFD), l.numUnsentResponses, f.lastReadPollRound != l.pollRound-1 || f.DownloadRate > 0)
	f.lastReadPollRound = l.pollRound
	if err == unix.EMSGSIZE { // ICMP reported an earlier datagram as too big; later ones are fragmented to the path MTU
		l.reportDrop(os.NewSyscallError("send", err))
	} else if err != nil && err != unix.EAGAIN {
		l.failover(f, os.NewSyscallError("recv", err))
	}
	if err != nil {
		return
	}
	l.datagramsInPollRound += n
	for range n {
		f.FlowStats.Responses.add(int(l.responseBatch.messages[l.numUnsentResponses].Len))
		l.responseBatch.prepareSendToClient(l.numUnsentResponses, &f.client)
		l.numUnsentResponses++
	}
	if f.FirstResponseAt == 0 {
		f.FirstResponseAt = l.now
		l.dropRetryData(f)
		f.markServerReachable()
	}
	l.markFlowActive(f)
	if l.checkFlowComplete(f) {
		l.closeFlow(f, nil)
	} else if f.DownloadRate > 0 {
		l.throttle(f, int(l.responseBatch.messages[l.numUnsentResponses-1].Len))
	}
	if l.numUnsentResponses == batchSize {
		l.flushResponses()
	}
}

func (l *Listener) flushResponses() {
	for sent := 0; sent < l.numUnsentResponses; {
		n, err := send(l.fd, l.responseBatch.messages[sent:l.numUnsentResponses])
		if err != nil {
			l.reportDrop(os.NewSyscallError("sendmsg", err))
			n = 1 // skip the failed datagram
		}
		sent += n
	}
	l.responseBatch.reset(l.numUnsentResponses)
	l.numUnsentResponses = 0
}

// readRequests reads and forwards a batch of client datagrams.
func (l *Listener) readRequests() {
	n, err := l.requestBatch.receive(l.fd, 0, false)
	if err != nil {
		if err != unix.EAGAIN {
			l.reportError(os.NewSyscallError("recvmsg", err))
		}
		return
	}
	l.datagramsInPollRound += n
	busy := n == batchSize
	for i := 0; i < n; {
		from := &l.requestBatch.senders[i]
		if l.flowsByClient[*from] == nil && (busy || l.backlog.nonEmpty()) {
			l.backlog.add(from, l.requestBatch.data(i))
			i++
			continue
		}
		end := i + 1
		for end < n && l.requestBatch.senders[end] == *from {
			end++
		}
		i += l.dispatch(from, i, end)
	}
	l.requestBatch.reset(n)
}

// openBackloggedFlows opens flows for some queued clients. It forwards all of a client's queued datagrams together, so that
// newer ones cannot overtake them.
func (l *Listener) openBackloggedFlows() {
	for range maxNewFlowsPerPoll {
		for n := l.backlog.next(); n != nil; n = l.backlog.nextOfClient(n) {
			l.dispatchBuffered(&n.clientKey, l.backlog.data(n))
			if l.flowsByClient[n.clientKey] == nil {
				break
			}
		}
	}
}

func (l *Listener) dispatchBuffered(from *clientKey, data []byte) {
	l.copyToRequestBatch(data)
	l.dispatch(from, 0, 1)
	l.requestBatch.reset(1)
}

// copyToRequestBatch puts a buffered datagram in the first slot of l.requestBatch.
func (l *Listener) copyToRequestBatch(data []byte) {
	l.requestBatch.messages[0].Len = uint32(len(data))
	if len(data) > 0 {
		l.requestBatch.iovecs[0].Base = &data[0]
	}
}

// dispatch sends datagrams i to end-1 of l.requestBatch, all from one client, to that client's server, opening a flow
// if necessary. It returns how many it consumed.
func (l *Listener) dispatch(from *clientKey, i, end int) int {
	f := l.flowsByClient[*from]
	if f != nil && f.Owner.ShouldClose() {
		l.closeFlow(f, ErrClosedByOwner)
		f = nil
	}
	if f != nil {
		if n := l.forward(f, i, end); n > 0 {
			return n
		}
		// forward failed because of an earlier datagram and closed the flow. This datagram opens a new flow, possibly
		// to another server.
	}
	f = l.openFlow(from, i)
	if f == nil {
		return 1
	}
	return max(1, l.forward(f, i, end))
}

// forward sends datagrams on an existing flow. It returns 0 if the flow has failed and was closed.
func (l *Listener) forward(f *activeFlow, i, end int) (n int) {
	if f.Flow.MaxClientDatagrams > 0 {
		end = min(end, i+f.Flow.MaxClientDatagrams-int(f.FlowStats.Requests.Datagrams))
	}
	// send a single datagram if no responses are expected, since each then needs its own flow, or if it is the flow's
	// first, which tests whether the server is reachable.
	if f.Flow.ResponsesPerRequest == 0 || f.FlowStats.Requests.Datagrams == 0 {
		end = i + 1
	}
	if f.UploadRate > 0 {
		if f.nextUploadAt > l.now {
			return 1 // over the upload rate: drop the datagram, since the shared socket cannot slow down just one client
		}
		f.nextUploadAt = l.nextSendTime(f.nextUploadAt, len(l.requestBatch.data(i)), f.UploadRate)
		end = i + 1
	}
	for k := i; k < end; k++ {
		l.requestBatch.prepareSendToUpstream(k)
	}
	n, err := l.send(f, i, end)
	for err != nil {
		if !l.failover(f, err) {
			return 0
		}
		n, err = l.send(f, i, end)
	}
	if f.FirstResponseAt == 0 {
		l.saveForRetry(f, l.requestBatch.data(i+n-1))
		if l.now >= f.assumeServerReachableAt {
			f.markServerReachable()
		}
	}
	for k := range n {
		f.FlowStats.Requests.add(int(l.requestBatch.messages[i+k].Len))
	}
	l.markFlowActive(f)
	if l.checkFlowComplete(f) {
		l.closeFlow(f, nil)
	}
	return n
}

// send writes datagrams to a flow's socket, prepending FirstDatagramPrefix to the first. It returns only errors
// attributable to the server.
func (l *Listener) send(f *activeFlow, i, end int) (n int, err error) {
	if len(f.FirstDatagramPrefix) > 0 {
		end = i + 1
		l.firstDatagramIovecs[0].Base = &f.FirstDatagramPrefix[0]
		l.firstDatagramIovecs[1] = l.requestBatch.iovecs[i]
		l.firstDatagramIovecs[0].SetLen(len(f.FirstDatagramPrefix))
		l.requestBatch.messages[i].Hdr.Iov = &l.firstDatagramIovecs[0]
		l.requestBatch.messages[i].Hdr.SetIovlen(len(l.firstDatagramIovecs))
	}
	if f.UnixPath == "" {
		n, err = send(int(f.upstreamFD), l.requestBatch.messages[i:end])
	} else { // do not wait for buffer space: a Unix socket stays full for as long as its server does not read
		n, err = mmsg(unix.SYS_SENDMMSG, int(f.upstreamFD), l.requestBatch.messages[i:end])
	}
	if len(f.FirstDatagramPrefix) > 0 {
		// Restore the payload length: the kernel's byte count includes FirstDatagramPrefix.
		l.requestBatch.messages[i].Len = uint32(l.firstDatagramIovecs[1].Len)
	}
	switch err {
	case nil:
		f.FirstDatagramPrefix = nil
		return n, nil
	case unix.EAGAIN, unix.EMSGSIZE, unix.ENOBUFS: // treat these errors as packet loss, not as a server failure
		l.reportDrop(os.NewSyscallError("send", err))
		return 1, nil
	}
	return 0, os.NewSyscallError("send", err)
}

// openFlow opens a flow for a client whose first datagram is at index i of l.requestBatch. It returns nil if that
// datagram is dropped, or buffered for an asynchronous open.
func (l *Listener) openFlow(from *clientKey, i int) *activeFlow {
	if l.bufferIfFlowOpening(from, l.requestBatch.data(i)) {
		return nil
	}
	spec, response, ok := l.FlowOpener.Open(&FlowOpenRequest{
		ClientAddr: from.remote.address(), LocalAddr: from.localAddr(l.boundAddr), FirstDatagram: l.requestBatch.data(i), listener: l, key: from,
	})
	if !ok {
		if response != nil {
			l.respond(from, response)
		}
		return nil
	}
	return l.startFlow(from, spec)
}

// startFlow connects a client's new flow (UDP session) to its server and registers it. It returns nil if no server
// could be reached.
func (l *Listener) startFlow(from *clientKey, spec Flow) *activeFlow {
	if l.numFlows.Load() >= int64(l.MaxFlows) {
		l.evictOneFlow()
	}
	l.addOpenFlows(1)
	l.enforceFDBudget()
	f := &activeFlow{Flow: spec, client: *from, acceptsClientDatagrams: true, upstreamFD: -1, nextUploadAt: math.MinInt64, nextDownloadAt: math.MinInt64}
	err := l.connect(f)
	if (errors.Is(err, unix.EMFILE) || errors.Is(err, unix.EAGAIN)) && l.evictOneFlow() { // out of descriptors or ports
		err = l.connect(f)
	}
	l.flowsByClient[f.client] = f
	l.markFlowActive(f)
	l.scheduleExpiry(l.now + int64(f.IdleTimeout))
	if err != nil && !l.failover(f, err) {
		return nil
	}
	return f
}

// connect creates a flow's upstream socket.
func (l *Listener) connect(f *activeFlow) error {
	fd, err := dial(&f.Flow)
	if err != nil {
		return err
	}
	if err := l.epoll.Add(fd, epoll.Readable); err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	for fd >= len(l.flowsByFD) {
		l.flowsByFD = append(l.flowsByFD, make([]*activeFlow, max(64, len(l.flowsByFD)))...)
	}
	l.flowsByFD[fd] = f
	f.upstreamFD = int32(fd)
	f.assumeServerReachableAt = l.now + maxICMPDelay
	return nil
}

func (l *Listener) disconnect(f *activeFlow) {
	if f.upstreamFD < 0 {
		return
	}
	l.flowsByFD[f.upstreamFD] = nil
	if err := unix.Close(int(f.upstreamFD)); err != nil {
		l.reportError(os.NewSyscallError("close", err))
	}
	f.upstreamFD = -1
}

// failover moves a flow to the next server after a failure. It closes the flow instead if there is none or the client
// has already had a response.
func (l *Listener) failover(f *activeFlow, cause error) bool {
	for f.FlowStats.Responses.Datagrams == 0 {
		next, ok := f.Owner.NextServer(cause)
		if !ok {
			break
		}
		l.disconnect(f)
		f.Flow = next
		cause = l.connect(f)
		if cause == nil && f.datagramSavedForRetry != nil {
			_, err := unix.Write(int(f.upstreamFD), slices.Concat(f.FirstDatagramPrefix, f.datagramSavedForRetry))
			f.FirstDatagramPrefix = nil
			cause = os.NewSyscallError("send", err)
		}
		if cause == nil {
			return true
		}
	}
	l.closeFlow(f, cause)
	return false
}

// respond sends a locally generated datagram to a client.
func (l *Listener) respond(to *clientKey, payload []byte) {
	l.responseBatch.messages[0].Len = uint32(copy(l.responseBatch.buf[:datagramSlotSize], payload))
	l.responseBatch.prepareSendToClient(0, to)
	l.numUnsentResponses = 1
	l.flushResponses()
}

// closeFlow releases a flow's resources and notifies its owner.
func (l *Listener) closeFlow(f *activeFlow, cause error) {
	l.detachClient(f)
	f.unlink()
	l.removeThrottled(f)
	l.dropRetryData(f)
	l.disconnect(f)
	l.addOpenFlows(-1)
	f.Owner.OnClose(&f.FlowStats, cause)
}

func (l *Listener) setDeadline(t time.Time) {
	_ = l.epoll.SetDeadline(t)   // fails only if closed
	if l.hasPendingWork.Load() { // l.wake interrupts the wait by setting an expired deadline, which SetDeadline above may have overwritten
		_ = l.epoll.SetDeadline(time.Unix(1, 0))
	}
}

// Pause stops reading client datagrams, leaving them for another process or for Resume. Responses are still forwarded,
// and flows time out normally.
func (l *Listener) Pause() error {
	l.paused.Store(true)
	return l.epoll.Remove(l.fd)
}

// Resume undoes Pause.
func (l *Listener) Resume() error {
	l.paused.Store(false)
	return l.epoll.Add(l.fd, epoll.Readable)
}
