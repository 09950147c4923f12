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

	"github.com/weir-lb/weir/lb/epoll"
	"github.com/weir-lb/weir/lb/wire"
)

// Options configures a Listener.
type Options struct {
	Opener   Opener
	MaxFlows int     // 0 means 65,536
	Budget   *Budget // may lower the limit; if nil, the listener gets its own
	// Report receives errors that cost at most a datagram.
	Report func(error)
}

// Listener proxies the datagrams of one listening socket.
type Listener struct {
	Options
	socket  *os.File // referenced to keep its descriptor open
	fd      int
	bound   netip.AddrPort
	closing atomic.Bool
	paused  atomic.Bool // see Pause
	done    chan struct{}

	// The following fields belong to the serve goroutine.
	epoll            *epoll.Instance
	handleEventsFunc func([]epoll.Event) // handleEvents, allocated once
	now              int64
	requests         *batch
	headerIovecs     [2]unix.Iovec // a flow's Header and its first datagram
	responses        *batch
	unsent           int // responses waiting to be sent
	clients          map[clientKey]*flow
	flows            []*flow      // by descriptor
	open             atomic.Int64 // number of flows; read by the budget
	retryBytes       int          // total size of the flows' retryData
	lists            []*lruList
	lastDropReport   int64
	nextExpiry       int64 // when expire must run next; 0 means never
	backlog          backlog
	round            int                    // number of handleEvents calls
	received         int                    // datagrams in the last round
	opening          map[clientKey][][]byte // clients in OpenAsync, with their buffered datagrams
	throttled        []*flow                // flows paused by their download rate, earliest due first

	hasPending  atomic.Bool // openResults is not empty, or the budget is exceeded
	mu          sync.Mutex
	openResults []openResult
	stopped     bool // openResults is no longer read
}

// newFlowsPerRound is how many queued clients get a flow before the sockets are polled again.
const newFlowsPerRound = 8

// Serve proxies a socket's datagrams until Close. The caller still owns the socket and must not close it earlier. It
// should be in blocking mode, so that Go's netpoller does not also wake up for it.
func Serve(socket *os.File, o Options) (*Listener, error) {
	if o.MaxFlows == 0 {
		o.MaxFlows = 1 << 16
	}
	if o.Budget == nil {
		o.Budget = NewBudget()
	}
	l := &Listener{Options: o, socket: socket, done: make(chan struct{}), clients: make(map[clientKey]*flow), opening: make(map[clientKey][][]byte)}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	var initErr error
	err = raw.Control(func(fd uintptr) { initErr = l.init(int(fd)) })
	if err = errors.Join(err, initErr); err != nil {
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
		l.bound = netip.AddrPortFrom(netip.AddrFrom4(at.Addr), uint16(at.Port))
	case *unix.SockaddrInet6:
		l.bound = netip.AddrPortFrom(addrWithZone(at.Addr, at.ZoneId), uint16(at.Port))
	}
	if l.bound.Addr().IsUnspecified() { // clients may send to different local addresses
		level, option := unix.IPPROTO_IP, unix.IP_PKTINFO
		if l.bound.Addr().Is6() {
			level, option = unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO
		}
		if err := unix.SetsockoptInt(fd, level, option, 1); err != nil {
			return os.NewSyscallError("setsockopt(IP_PKTINFO)", err)
		}
	}
	if l.requests, err = newBatch(true); err != nil {
		return err
	}
	if l.responses, err = newBatch(false); err != nil {
		return err
	}
	if l.epoll, err = epoll.Open(); err != nil {
		return err
	}
	return l.epoll.Add(fd, epoll.Readable)
}

func (l *Listener) free() error {
	var errs []error
	if l.epoll != nil {
		errs = append(errs, l.epoll.Close())
	}
	for _, b := range []*batch{l.requests, l.responses} {
		if b != nil {
			errs = append(errs, b.free())
		}
	}
	return errors.Join(errs...)
}

// Close closes all flows and returns once the socket is no longer in use.
func (l *Listener) Close() error {
	l.closing.Store(true)
	err := l.epoll.Close()
	<-l.done
	return err
}

func (l *Listener) serve() {
	defer close(l.done)
	l.handleEventsFunc = l.handleEvents
	for {
		err := l.epoll.Wait(l.runRounds)
		l.now = wire.Now()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		l.applyPending()
		l.expire()
	}
	l.dropPending()
	defer l.Budget.remove(l)
	for _, f := range l.flows {
		if f != nil {
			l.closeFlow(f, ErrClosed)
		}
	}
	l.report(errors.Join(l.requests.free(), l.responses.free()))
}

func (l *Listener) report(err error) {
	if err != nil && l.Report != nil {
		l.Report(err)
	}
}

// reportDrop reports why a datagram was dropped, at most once a second, since clients can trigger drops at will.
func (l *Listener) reportDrop(err error) {
	if l.lastDropReport == 0 || l.now-l.lastDropReport >= int64(time.Second) {
		l.lastDropReport = l.now
		l.report(err)
	}
}

// runRounds handles ready sockets and polls again until none has datagrams.
func (l *Listener) runRounds(list []epoll.Event) {
	l.handleEvents(list)
	for before := 0; (l.round != before || l.backlog.nonEmpty()) && !l.closing.Load(); {
		before = l.round
		l.openBacklog()
		l.coalesce()
		l.report(l.epoll.Poll(l.handleEventsFunc))
	}
}

// handleEvents runs one round: it reads up to a batch from each ready socket.
func (l *Listener) handleEvents(list []epoll.Event) {
	l.round++
	l.received = 0
	l.now = wire.Now()
	if l.nextExpiry > 0 && l.now >= l.nextExpiry { // under constant load the deadline may never fire
		l.expire()
	}
	if l.hasPending.Load() {
		l.applyPending()
	}
	clients := false
	for _, e := range list {
		if fd := int(e.Fd); fd == l.fd {
			clients = !l.paused.Load()
		} else if fd < len(l.flows) && l.flows[fd] != nil {
			l.readResponses(l.flows[fd])
		}
	}
	l.flushResponses()
	if clients {
		l.readRequests()
	}
}

// readResponses reads a server's responses: usually just one, or all available if the socket was also ready in the
// previous round.
func (l *Listener) readResponses(f *flow) {
	n, err := l.responses.receive(int(f.fd), l.unsent, f.lastRound != l.round-1 || f.DownloadRate > 0)
	f.lastRound = l.round
	if err == unix.EMSGSIZE { // an ICMP error for an earlier datagram; later ones are fragmented to the path MTU
		l.reportDrop(os.NewSyscallError("send", err))
	} else if err != nil && err != unix.EAGAIN {
		l.failover(f, os.NewSyscallError("recv", err))
	}
	if err != nil {
		return
	}
	l.received += n
	for range n {
		f.Counts.Responses.add(int(l.responses.messages[l.unsent].Len))
		l.responses.prepareResponse(l.unsent, &f.client)
		l.unsent++
	}
	if f.First == 0 {
		f.First = l.now
		l.dropRetryData(f)
		f.markReachable()
	}
	f.Last = l.now
	l.touch(f)
	if l.complete(f) {
		l.closeFlow(f, nil)
	} else if f.DownloadRate > 0 {
		l.throttle(f, int(l.responses.messages[l.unsent-1].Len))
	}
	if l.unsent == batchSize {
		l.flushResponses()
	}
}

// flushResponses sends the batched responses.
func (l *Listener) flushResponses() {
	for sent := 0; sent < l.unsent; {
		n, err := send(l.fd, l.responses.messages[sent:l.unsent])
		if err != nil {
			l.reportDrop(os.NewSyscallError("sendmsg", err))
			n = 1 // skip the failed datagram
		}
		sent += n
	}
	l.responses.reset(l.unsent)
	l.unsent = 0
}

// readRequests reads and forwards a batch of client datagrams.
func (l *Listener) readRequests() {
	n, err := l.requests.receive(l.fd, 0, false)
	if err != nil {
		if err != unix.EAGAIN {
			l.report(os.NewSyscallError("recvmsg", err))
		}
		return
	}
	l.received += n
	busy := n == batchSize
	for i := 0; i < n; {
		from := &l.requests.from[i]
		if l.clients[*from] == nil && (busy || l.backlog.nonEmpty()) {
			l.backlog.add(from, l.requests.data(i))
			i++
			continue
		}
		end := i + 1
		for end < n && l.requests.from[end] == *from {
			end++
		}
		i += l.dispatch(from, i, end)
	}
	l.requests.reset(n)
}

// openBacklog opens flows for some queued clients. It forwards all of a client's queued datagrams together, so that
// newer ones cannot overtake them.
func (l *Listener) openBacklog() {
	for range newFlowsPerRound {
		for n := l.backlog.next(); n != nil; n = l.backlog.nextOfClient(n) {
			if l.dispatchBuffered(&n.clientKey, l.backlog.data(n)); l.clients[n.clientKey] == nil {
				break
			}
		}
	}
}

// dispatchBuffered calls dispatch for a buffered datagram.
func (l *Listener) dispatchBuffered(from *clientKey, data []byte) {
	l.load(data)
	l.dispatch(from, 0, 1)
	l.requests.reset(1)
}

// load puts a buffered datagram in the first slot of l.requests.
func (l *Listener) load(data []byte) {
	l.requests.messages[0].Len = uint32(len(data))
	if len(data) > 0 {
		l.requests.iovecs[0].Base = &data[0]
	}
}

// dispatch sends one client's datagrams to its server, opening a flow if necessary, and returns how many it consumed.
func (l *Listener) dispatch(from *clientKey, i, end int) int {
	f := l.clients[*from]
	if f != nil && f.Owner.ShouldClose() {
		l.closeFlow(f, ErrClosedByOwner)
		f = nil
	}
	if f != nil {
		if n := l.forward(f, i, end); n > 0 {
			return n
		}
		// The error belongs to an earlier datagram. This one may get another server.
	}
	if f = l.openFlow(from, i); f == nil {
		return 1
	}
	return max(1, l.forward(f, i, end))
}

// forward sends datagrams on an existing flow. It returns 0 if the flow has failed and was closed.
func (l *Listener) forward(f *flow, i, end int) (n int) {
	if f.Flow.Requests > 0 {
		end = min(end, i+f.Flow.Requests-int(f.Counts.Requests.Datagrams))
	}
	if f.Flow.Responses == 0 || f.Counts.Requests.Datagrams == 0 { // one flow per datagram, or the first one probes the server
		end = i + 1
	}
	if f.UploadRate > 0 {
		if f.uploadDue > l.now {
			return 1 // dropped: the shared socket cannot apply backpressure to one client
		}
		f.uploadDue, end = l.dueAfter(f.uploadDue, len(l.requests.data(i)), f.UploadRate), i+1
	}
	for k := i; k < end; k++ {
		l.requests.prepareForward(k)
	}
	n, err := l.send(f, i, end)
	for err != nil {
		if !l.failover(f, err) {
			return 0
		}
		n, err = l.send(f, i, end)
	}
	if f.First == 0 {
		l.saveForRetry(f, l.requests.data(i+n-1))
		if l.now >= f.confirmAt {
			f.markReachable()
		}
	}
	for k := range n {
		f.Counts.Requests.add(int(l.requests.messages[i+k].Len))
	}
	l.touch(f)
	if l.complete(f) {
		l.closeFlow(f, nil)
	}
	return n
}

// send writes datagrams to a flow's socket, prepending the flow's Header to the first. It returns only errors
// attributable to the server.
func (l *Listener) send(f *flow, i, end int) (n int, err error) {
	if len(f.Header) > 0 {
		end = i + 1
		l.headerIovecs[0].Base, l.headerIovecs[1] = &f.Header[0], l.requests.iovecs[i]
		l.headerIovecs[0].SetLen(len(f.Header))
		l.requests.messages[i].Hdr.Iov = &l.headerIovecs[0]
		l.requests.messages[i].Hdr.SetIovlen(len(l.headerIovecs))
	}
	if f.Path == "" {
		n, err = send(int(f.fd), l.requests.messages[i:end])
	} else { // do not wait: a Unix socket stays full while its server does not read
		n, err = mmsg(unix.SYS_SENDMMSG, int(f.fd), l.requests.messages[i:end])
	}
	if len(f.Header) > 0 {
		l.requests.messages[i].Len = uint32(l.headerIovecs[1].Len) // the kernel's count includes the header
	}
	switch err {
	case nil:
		f.Header = nil
		return n, nil
	case unix.EAGAIN, unix.EMSGSIZE, unix.ENOBUFS: // ordinary packet loss
		l.reportDrop(os.NewSyscallError("send", err))
		return 1, nil
	}
	return 0, os.NewSyscallError("send", err)
}

// openFlow opens a flow for a client. It returns nil if the datagram is dropped or buffered.
func (l *Listener) openFlow(from *clientKey, i int) *flow {
	if l.bufferIfOpening(from, l.requests.data(i)) {
		return nil
	}
	spec, response, ok := l.Opener.Open(&NewClient{
		Client: from.remote.address(), Local: from.localAddr(l.bound), First: l.requests.data(i), listener: l, from: from,
	})
	if !ok {
		if response != nil {
			l.respond(from, response)
		}
		return nil
	}
	return l.startFlow(from, spec)
}

// startFlow activates an opened flow. It returns nil if no server could be reached.
func (l *Listener) startFlow(from *clientKey, spec Flow) *flow {
	if l.open.Load() >= int64(l.MaxFlows) {
		l.evictOne()
	}
	l.count(1)
	l.enforceBudget()
	f := &flow{Flow: spec, client: *from, attached: true, fd: -1, uploadDue: math.MinInt64, downloadDue: math.MinInt64}
	err := l.connect(f)
	if (errors.Is(err, unix.EMFILE) || errors.Is(err, unix.EAGAIN)) && l.evictOne() { // out of descriptors or ports
		err = l.connect(f)
	}
	l.clients[f.client] = f
	l.touch(f)
	l.wakeAt(l.now + int64(f.Timeout))
	if err != nil && !l.failover(f, err) {
		return nil
	}
	return f
}

// connect creates a flow's upstream socket.
func (l *Listener) connect(f *flow) error {
	fd, err := dial(&f.Flow)
	if err != nil {
		return err
	}
	if err := l.epoll.Add(fd, epoll.Readable); err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	for fd >= len(l.flows) {
		l.flows = append(l.flows, make([]*flow, max(64, len(l.flows)))...)
	}
	f.fd, l.flows[fd], f.confirmAt = int32(fd), f, l.now+icmpWait
	return nil
}

func (l *Listener) disconnect(f *flow) {
	if f.fd < 0 {
		return
	}
	l.flows[f.fd] = nil
	if err := unix.Close(int(f.fd)); err != nil {
		l.report(os.NewSyscallError("close", err))
	}
	f.fd = -1
}

// failover moves a flow to the next server after a failure. It closes the flow instead if there is none or the client
// has already had a response.
func (l *Listener) failover(f *flow, cause error) bool {
	for f.Counts.Responses.Datagrams == 0 {
		next, ok := f.Owner.NextServer(cause)
		if !ok {
			break
		}
		l.disconnect(f)
		f.Flow = next
		if cause = l.connect(f); cause == nil && f.retryData != nil {
			_, err := unix.Write(int(f.fd), slices.Concat(f.Header, f.retryData))
			f.Header, cause = nil, os.NewSyscallError("send", err)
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
	l.responses.messages[0].Len = uint32(copy(l.responses.buf[:slotSize], payload))
	l.responses.prepareResponse(0, to)
	l.unsent = 1
	l.flushResponses()
}

// closeFlow releases a flow's resources and notifies its owner.
func (l *Listener) closeFlow(f *flow, cause error) {
	l.detachClient(f)
	f.unlink()
	l.removeThrottled(f)
	l.dropRetryData(f)
	l.disconnect(f)
	l.count(-1)
	f.Owner.OnClose(&f.Counts, cause)
}

func (l *Listener) setDeadline(t time.Time) {
	_ = l.epoll.SetDeadline(t) // fails only if closed
	if l.hasPending.Load() {   // a concurrent wake may just have been overwritten
		_ = l.epoll.SetDeadline(time.Unix(1, 0))
	}
}
