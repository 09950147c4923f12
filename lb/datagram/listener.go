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

// Options of a Listener.
type Options struct {
	Opener Opener
	Flows  int     // at a time, at most; 0 is 65,536
	Budget *Budget // which may not allow as many; nil: one of its own
	// Report takes errors that end nothing but a datagram.
	Report func(error)
}

// Listener passes the datagrams of one listening socket.
type Listener struct {
	Options
	socket *os.File // kept, so that its descriptor is
	fd     int
	bound  netip.AddrPort
	ending atomic.Bool
	paused atomic.Bool // see Pause
	ended  chan struct{}

	// What follows is for the goroutine of serve.
	epoll     *epoll.Instance
	taking    func([]epoll.Event) // take, bound once
	now       int64
	requests  *batch
	headed    [2]unix.Iovec // a flow's head and its first datagram
	replies   *batch
	gathered  int // replies that wait to be sent
	clients   map[client]*flow
	flows     []*flow      // by descriptor
	open      atomic.Int64 // of them; the budget reads it
	kept      int          // bytes of datagrams kept for another server
	queues    []*queue
	told      int64 // when lost has reported last
	due       int64 // when expire is called at the latest; 0: never
	newcomers waiting
	turn      int                 // how often datagrams were taken
	taken     int                 // how many the last time
	aside     map[client][][]byte // newcomers who are decided on elsewhere, and what they have sent since
	paced     []*flow             // whose servers are not listened to for a while; the next to go on first

	news    atomic.Bool // there is something in decided, or the budget wants flows ended
	mu      sync.Mutex
	decided []decision
	shut    bool // nobody looks at decided any more
}

// newFlows is how many flows begin before the sockets are looked at again, while datagrams wait there.
const newFlows = 8

// Serve passes the datagrams of a socket until Close. The socket stays the caller's, who must not close it before. It should be a
// blocking one: Go's poller, which wakes for all others, has nothing to do with it.
func Serve(socket *os.File, o Options) (*Listener, error) {
	if o.Flows == 0 {
		o.Flows = 1 << 16
	}
	if o.Budget == nil {
		o.Budget = NewBudget()
	}
	l := &Listener{Options: o, socket: socket, ended: make(chan struct{}), clients: make(map[client]*flow), aside: make(map[client][][]byte)}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	var prepared error
	err = raw.Control(func(fd uintptr) { prepared = l.prepare(int(fd)) })
	if err = errors.Join(err, prepared); err != nil {
		return nil, errors.Join(err, l.free())
	}
	l.Budget.add(l)
	go l.serve()
	return l, nil
}

// prepare makes all that the goroutine needs.
func (l *Listener) prepare(fd int) (err error) {
	l.fd = fd
	at, err := unix.Getsockname(fd)
	if err != nil {
		return os.NewSyscallError("getsockname", err)
	}
	switch at := at.(type) {
	case *unix.SockaddrInet4:
		l.bound = netip.AddrPortFrom(netip.AddrFrom4(at.Addr), uint16(at.Port))
	case *unix.SockaddrInet6:
		l.bound = netip.AddrPortFrom(zoned(at.Addr, at.ZoneId), uint16(at.Port))
	}
	if l.bound.Addr().IsUnspecified() { // each client may have reached another address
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
	if l.replies, err = newBatch(false); err != nil {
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
	for _, b := range []*batch{l.requests, l.replies} {
		if b != nil {
			errs = append(errs, b.free())
		}
	}
	return errors.Join(errs...)
}

// Close ends all flows, and returns when nothing uses the socket any more.
func (l *Listener) Close() error {
	l.ending.Store(true)
	err := l.epoll.Close()
	<-l.ended
	return err
}

func (l *Listener) serve() {
	defer close(l.ended)
	l.taking = l.take
	for {
		err := l.epoll.Wait(l.round)
		l.now = wire.Now()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		l.adopt()
		l.expire()
	}
	l.abandon()
	defer l.Budget.remove(l)
	for _, f := range l.flows {
		if f != nil {
			l.end(f, ErrClosed)
		}
	}
	l.report(errors.Join(l.requests.free(), l.replies.free()))
}

func (l *Listener) report(err error) {
	if err != nil && l.Report != nil {
		l.Report(err)
	}
}

// lost reports why a datagram was lost, once a second at most: clients can bring it about as often as they like.
func (l *Listener) lost(err error) {
	if l.told == 0 || l.now-l.told >= int64(time.Second) {
		l.told = l.now
		l.report(err)
	}
}

// round empties sockets that have datagrams, and those that get some meanwhile.
func (l *Listener) round(list []epoll.Event) {
	l.take(list)
	for before := 0; (l.turn != before || l.newcomers.any()) && !l.ending.Load(); {
		before = l.turn
		l.welcome()
		l.gather()
		l.report(l.epoll.Look(l.taking))
	}
}

// take empties sockets as far as a batch goes.
func (l *Listener) take(list []epoll.Event) {
	l.turn++
	l.taken = 0
	l.now = wire.Now()
	if l.due > 0 && l.now >= l.due { // there may be no pause in which the deadline is seen
		l.expire()
	}
	if l.news.Load() {
		l.adopt()
	}
	clients := false
	for _, e := range list {
		if fd := int(e.Fd); fd == l.fd {
			clients = !l.paused.Load()
		} else if fd < len(l.flows) && l.flows[fd] != nil {
			l.collect(l.flows[fd])
		}
	}
	l.deliver()
	if clients {
		l.receive()
	}
}

// collect takes replies of a server: one, which is most often all there is, and all if there were more the last time.
func (l *Listener) collect(f *flow) {
	n, err := l.replies.receive(int(f.fd), l.gathered, f.turn != l.turn-1 || f.DownloadRate > 0)
	f.turn = l.turn
	if err == unix.EMSGSIZE { // a router tells of one that was sent; the next are cut to its size
		l.lost(os.NewSyscallError("send", err))
	} else if err != nil && err != unix.EAGAIN {
		l.move(f, os.NewSyscallError("recv", err))
	}
	if err != nil {
		return
	}
	l.taken += n
	for range n {
		f.Counts.Responses.add(int(l.replies.messages[l.gathered].Len))
		l.replies.reply(l.gathered, &f.client)
		l.gathered++
	}
	if f.First == 0 {
		f.First = l.now
		l.forget(f)
		f.reached()
	}
	f.Last = l.now
	l.touch(f)
	if l.complete(f) {
		l.end(f, nil)
	} else if f.DownloadRate > 0 {
		l.pace(f, int(l.replies.messages[l.gathered-1].Len))
	}
	if l.gathered == batchSize {
		l.deliver()
	}
}

// deliver sends the replies that were gathered.
func (l *Listener) deliver() {
	for sent := 0; sent < l.gathered; {
		n, err := send(l.fd, l.replies.messages[sent:l.gathered])
		if err != nil {
			l.lost(os.NewSyscallError("sendmsg", err))
			n = 1 // which is lost
		}
		sent += n
	}
	l.replies.renew(l.gathered)
	l.gathered = 0
}

// receive takes datagrams of clients.
func (l *Listener) receive() {
	n, err := l.requests.receive(l.fd, 0, false)
	if err != nil {
		if err != unix.EAGAIN {
			l.report(os.NewSyscallError("recvmsg", err))
		}
		return
	}
	l.taken += n
	busy := n == batchSize
	for i := 0; i < n; {
		from := &l.requests.from[i]
		if l.clients[*from] == nil && (busy || l.newcomers.any()) {
			l.newcomers.add(from, l.requests.data(i))
			i++
			continue
		}
		end := i + 1
		for end < n && l.requests.from[end] == *from {
			end++
		}
		i += l.pass(from, i, end)
	}
	l.requests.renew(n)
}

// welcome begins flows for some of those who stood back. All that one of them has sent goes with it, lest the next overtake it.
func (l *Listener) welcome() {
	for range newFlows {
		for n := l.newcomers.next(); n != nil; n = l.newcomers.behind(n) {
			if l.passKept(&n.client, l.newcomers.data(n)); l.clients[n.client] == nil {
				break
			}
		}
	}
}

// passKept is pass for a datagram that was kept.
func (l *Listener) passKept(from *client, data []byte) {
	l.load(data)
	l.pass(from, 0, 1)
	l.requests.renew(1)
}

// load makes a datagram that was kept the first of requests.
func (l *Listener) load(data []byte) {
	l.requests.messages[0].Len = uint32(len(data))
	if len(data) > 0 {
		l.requests.parts[0].Base = &data[0]
	}
}

// pass sends datagrams of one client to its server, and returns how many are done with.
func (l *Listener) pass(from *client, i, end int) int {
	f := l.clients[*from]
	if f != nil && f.Owner.Over() {
		l.end(f, ErrOver)
		f = nil
	}
	if f != nil {
		if n := l.forward(f, i, end); n > 0 {
			return n
		}
		// What failed is an earlier datagram, of which the system tells now. This one may find another server.
	}
	if f = l.begin(from, i); f == nil {
		return 1
	}
	return max(1, l.forward(f, i, end))
}

// forward is pass by an existing flow. It returns 0 when the flow has failed, and so ended.
func (l *Listener) forward(f *flow, i, end int) (n int) {
	if f.Flow.Requests > 0 {
		end = min(end, i+f.Flow.Requests-int(f.Counts.Requests.Datagrams))
	}
	if f.Flow.Responses == 0 || f.Counts.Requests.Datagrams == 0 { // each datagram is all of a flow, or the first tries the server
		end = i + 1
	}
	if f.UploadRate > 0 {
		if f.uploadDue > l.now {
			return 1 // dropped: the socket is that of all clients, and cannot wait for one
		}
		f.uploadDue, end = l.dueAfter(f.uploadDue, len(l.requests.data(i)), f.UploadRate), i+1
	}
	for k := i; k < end; k++ {
		l.requests.forward(k)
	}
	n, err := l.send(f, i, end)
	for err != nil {
		if !l.move(f, err) {
			return 0
		}
		n, err = l.send(f, i, end)
	}
	if f.First == 0 {
		l.keep(f, l.requests.data(i+n-1))
		if l.now >= f.trial {
			f.reached()
		}
	}
	for k := range n {
		f.Counts.Requests.add(int(l.requests.messages[i+k].Len))
	}
	l.touch(f)
	if l.complete(f) {
		l.end(f, nil)
	}
	return n
}

// send sends datagrams by the socket of a flow, the first one with the flow's head in front. An error is one for which the server
// is to blame.
func (l *Listener) send(f *flow, i, end int) (n int, err error) {
	if len(f.Head) > 0 {
		end = i + 1
		l.headed[0].Base, l.headed[1] = &f.Head[0], l.requests.parts[i]
		l.headed[0].SetLen(len(f.Head))
		l.requests.messages[i].Hdr.Iov = &l.headed[0]
		l.requests.messages[i].Hdr.SetIovlen(len(l.headed))
	}
	if f.Path == "" {
		n, err = send(int(f.fd), l.requests.messages[i:end])
	} else { // it is full for as long as its server reads nothing
		n, err = transfer(unix.SYS_SENDMMSG, int(f.fd), l.requests.messages[i:end])
	}
	if len(f.Head) > 0 {
		l.requests.messages[i].Len = uint32(l.headed[1].Len) // the kernel counts the head, too
	}
	switch err {
	case nil:
		f.Head = nil
		return n, nil
	case unix.EAGAIN, unix.EMSGSIZE, unix.ENOBUFS: // lost, as on any way
		l.lost(os.NewSyscallError("send", err))
		return 1, nil
	}
	return 0, os.NewSyscallError("send", err)
}

// begin opens a flow for a client; nil: the datagram is dropped, or waits.
func (l *Listener) begin(from *client, i int) *flow {
	if l.keepAside(from, l.requests.data(i)) {
		return nil
	}
	way, answer, ok := l.Opener.Open(&Newcomer{
		Client: from.name.address(), Local: from.reached(l.bound), First: l.requests.data(i), listener: l, from: from,
	})
	if !ok {
		if answer != nil {
			l.answer(from, answer)
		}
		return nil
	}
	return l.install(from, way)
}

// install makes a flow that was opened one at work; nil: no server could be reached.
func (l *Listener) install(from *client, way Flow) *flow {
	if l.open.Load() >= int64(l.Flows) {
		l.makeRoom()
	}
	l.count(1)
	l.shed()
	f := &flow{Flow: way, client: *from, bound: true, fd: -1, uploadDue: math.MinInt64, downloadDue: math.MinInt64}
	err := l.connect(f)
	if (errors.Is(err, unix.EMFILE) || errors.Is(err, unix.EAGAIN)) && l.makeRoom() { // no descriptor is left, or no port
		err = l.connect(f)
	}
	l.clients[f.client] = f
	l.touch(f)
	l.wakeAt(l.now + int64(f.Timeout))
	if err != nil && !l.move(f, err) {
		return nil
	}
	return f
}

// connect gives a flow a socket.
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
	f.fd, l.flows[fd], f.trial = int32(fd), f, l.now+trialTime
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

// move takes a flow to another server when one has failed. Where there is none, or the client has had answers, it ends the flow.
func (l *Listener) move(f *flow, why error) bool {
	for f.Counts.Responses.Datagrams == 0 {
		next, ok := f.Owner.Next(why)
		if !ok {
			break
		}
		l.disconnect(f)
		f.Flow = next
		if why = l.connect(f); why == nil && f.latest != nil {
			_, err := unix.Write(int(f.fd), slices.Concat(f.Head, f.latest))
			f.Head, why = nil, os.NewSyscallError("send", err)
		}
		if why == nil {
			return true
		}
	}
	l.end(f, why)
	return false
}

// answer sends a client words of our own.
func (l *Listener) answer(to *client, words []byte) {
	l.replies.messages[0].Len = uint32(copy(l.replies.room[:slotSize], words))
	l.replies.reply(0, to)
	l.gathered = 1
	l.deliver()
}

// end ends a flow, if it has not ended.
func (l *Listener) end(f *flow, why error) {
	l.release(f)
	f.leave()
	l.unpace(f)
	l.forget(f)
	l.disconnect(f)
	l.count(-1)
	f.Owner.Ended(&f.Counts, why)
}

func (l *Listener) setDeadline(t time.Time) {
	_ = l.epoll.SetDeadline(t) // fails when it was closed, and nothing needs it then
	if l.news.Load() {         // whose waking may just have been undone
		_ = l.epoll.SetDeadline(time.Unix(1, 0))
	}
}
