package consensus

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// pipe is an in-memory connection. Unlike a socket it works in fake time, and unlike net.Pipe it buffers writes.
type pipe struct {
	in, out    *pipeBuffer
	addr, peer raftAddr

	mu       sync.Mutex
	deadline time.Time
}

// pipeBuffer is one direction of a pipe.
type pipeBuffer struct {
	mu      sync.Mutex
	bytes   []byte
	closed  bool
	held    bool // the bytes are not delivered yet
	changed eventNotifier
}

// newPipe returns both ends of a connection between two addresses.
func newPipe(a, b string) (net.Conn, net.Conn) {
	there := &pipeBuffer{}
	back := &pipeBuffer{}
	return &pipe{in: back, out: there, addr: raftAddr(a), peer: raftAddr(b)}, &pipe{in: there, out: back, addr: raftAddr(b), peer: raftAddr(a)}
}

func (p *pipe) Read(b []byte) (int, error) {
	for {
		changed := p.in.changed.wait()
		if n, err := p.in.read(b); n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		p.mu.Lock()
		deadline := p.deadline
		p.mu.Unlock()
		if deadline.IsZero() {
			<-changed
			continue
		}
		timer := time.NewTimer(time.Until(deadline))
		select {
		case <-changed:
			timer.Stop()
		case <-timer.C:
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (f *pipeBuffer) read(b []byte) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held && !f.closed {
		return 0, nil
	}
	n = copy(b, f.bytes)
	f.bytes = f.bytes[n:]
	if n == 0 && f.closed {
		err = io.EOF
	}
	return n, err
}

// hold suspends or resumes delivery.
func (f *pipeBuffer) hold(held bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.held = held
	f.changed.notify()
}

func (p *pipe) Write(b []byte) (int, error) {
	p.out.mu.Lock()
	defer p.out.mu.Unlock()
	if p.out.closed {
		return 0, net.ErrClosed
	}
	p.out.bytes = append(p.out.bytes, b...)
	p.out.changed.notify()
	return len(b), nil
}

func (p *pipe) Close() error {
	for _, f := range []*pipeBuffer{p.in, p.out} {
		f.mu.Lock()
		f.closed = true
		f.mu.Unlock()
		f.changed.notify()
	}
	return nil
}

func (p *pipe) LocalAddr() net.Addr  { return p.addr }
func (p *pipe) RemoteAddr() net.Addr { return p.peer }

func (p *pipe) SetDeadline(at time.Time) error { return p.SetReadDeadline(at) }

func (p *pipe) SetReadDeadline(at time.Time) error {
	p.mu.Lock()
	p.deadline = at
	p.mu.Unlock()
	p.in.changed.notify() // wake a blocked reader to recheck the deadline
	return nil
}

// SetWriteDeadline does nothing, since writes never block.
func (p *pipe) SetWriteDeadline(time.Time) error { return nil }
