package simhost

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"syscall"
	"time"
)

// Linux's defaults for unacknowledged data. The pause between retransmissions doubles.
const (
	minRetransmitTimeout = 200 * time.Millisecond
	maxRetransmitTimeout = 2 * time.Minute
	defaultUserTimeout   = 15 * time.Minute
)

// endpoint is one end of a stream connection in memory. A write never blocks.
type endpoint struct {
	deadlines
	process       *Process
	local, remote net.Addr
	peer          *endpoint
	userTimeout   time.Duration

	// Network.mu guards these fields.
	unsent      bytes.Buffer
	received    bytes.Buffer
	isSending   bool // transmit is scheduled
	writeClosed bool
	receivedEOF bool
	err         error // why the connection is broken
}

// path returns the machine that has the remote address, and what becomes of the packets to it and from it.
func (e *endpoint) path() (to *Machine, out, back effect) {
	from := e.process.machine
	remote, isTCP := e.remote.(*net.TCPAddr)
	if !isTCP {
		return from, effect{}, effect{}
	}
	local := e.local.(*net.TCPAddr).AddrPort()
	if from.hasAddr(local.Addr()) { // it may have been a virtual IP
		to = e.destination()
	}
	return to, pathEffect(from, to, "tcp", remote.AddrPort().Port()), pathEffect(to, from, "tcp", local.Port())
}

// send schedules a transmission, unless one is pending. The caller holds Network.mu.
func (e *endpoint) send() {
	if e.isSending || e.err != nil {
		return
	}
	e.isSending = true
	_, out, _ := e.path()
	deadline := time.Now().Add(cmp.Or(e.userTimeout, defaultUserTimeout))
	time.AfterFunc(latency()+out.delay, func() { e.transmit(minRetransmitTimeout, deadline) })
}

// transmit delivers all unsent data if packets pass in both directions, and otherwise tries again after a pause.
func (e *endpoint) transmit(pause time.Duration, deadline time.Time) {
	e.process.network.mu.Lock()
	defer e.process.network.mu.Unlock()
	to, out, back := e.path()
	retransmit := func() {
		time.AfterFunc(min(pause, time.Until(deadline)), func() { e.transmit(min(2*pause, maxRetransmitTimeout), deadline) })
	}
	switch both := out.and(back); {
	case !time.Now().Before(deadline):
		e.fail(syscall.ETIMEDOUT)
	case both.hangs:
		retransmit()
	case both.err != nil:
		e.fail(both.err)
	case to != e.peer.process.machine, e.peer.err != nil:
		e.fail(syscall.ECONNRESET)
	case !e.peer.isOpen() && e.unsent.Len() > 0:
		e.peer.deliver() // its last data precedes the reset
		e.fail(syscall.ECONNRESET)
	case e.hasVirtualIP() && e.peer.isOpen() && !e.peer.acknowledge():
		e.deliver()
		retransmit()
	default:
		e.isSending = false
		e.deliver()
	}
}

func (e *endpoint) deliver() {
	_, _ = e.unsent.WriteTo(&e.peer.received) // a bytes.Buffer returns no error
	e.peer.receivedEOF = e.writeClosed
	e.peer.readable.notify()
}

func (e *endpoint) fail(err error) {
	e.err = err
	e.readable.notify()
}

// keepAlive probes the connection for as long as it is open.
func (e *endpoint) keepAlive(interval time.Duration) {
	time.AfterFunc(max(interval, time.Second), func() {
		e.process.network.mu.Lock()
		defer e.process.network.mu.Unlock()
		if e.isOpen() {
			e.send()
			e.keepAlive(interval)
		}
	})
}

func (e *endpoint) isOpen() bool { return e.process.sockets[e] }

// Read implements net.Conn.
func (e *endpoint) Read(p []byte) (n int, err error) {
	expired := e.readable.await(func() bool {
		e.process.network.mu.Lock()
		defer e.process.network.mu.Unlock()
		switch {
		case !e.isOpen():
			err = net.ErrClosed
		case e.received.Len() > 0, len(p) == 0:
			n, err = e.received.Read(p)
		case e.receivedEOF:
			err = io.EOF
		case e.err != nil:
			err = e.err
		default:
			return false
		}
		return true
	})
	return n, cmp.Or(expired, err)
}

// Write implements net.Conn.
func (e *endpoint) Write(p []byte) (n int, err error) {
	expired := e.writable.await(func() bool {
		e.process.network.mu.Lock()
		defer e.process.network.mu.Unlock()
		switch {
		case !e.isOpen():
			err = net.ErrClosed
		case e.err != nil, e.writeClosed:
			err = cmp.Or[error](e.err, syscall.EPIPE)
		default:
			n, err = e.unsent.Write(p)
			e.process.machine.BytesSent.Add(int64(n))
			e.send()
		}
		return true
	})
	return n, cmp.Or(expired, err)
}

// CloseWrite is like that of *net.TCPConn.
func (e *endpoint) CloseWrite() error {
	e.process.network.mu.Lock()
	defer e.process.network.mu.Unlock()
	e.writeClosed = true
	e.send()
	return nil
}

// Close implements net.Conn.
func (e *endpoint) Close() error { return e.process.close(e) }

func (e *endpoint) release() {
	delete(e.process.sockets, e)
	e.writeClosed = true
	e.send()
	e.readable.notify()
}
