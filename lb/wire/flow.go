package wire

import (
	"bytes"
	"io"
	"syscall"
)

// flow is one direction of a Relay. Small messages are copied through user space and large ones are spliced.
type flow struct {
	from, to         int32
	pipe             *pipe  // set while it holds data that the destination has not accepted
	unsent           []byte // copied data that the destination has not accepted
	transferred      int64
	bulk             bool // the last read was large
	sawHangup        bool // epoll reported EOF or an error on the source; read until it shows
	done             bool // all data up to the source's EOF has been forwarded
	forwardEOF       bool // propagate EOF with shutdown(2)
	writeFailed      bool // the destination failed, not the source
	urgent           bool // the source sent TCP urgent data, which cuts reads short and stops splicing for good
	watchingWritable bool // the destination is registered for EPOLLOUT
}

const (
	// relayChunkSize is the size of one user-space copy. A smaller message takes two system calls; splicing it would
	// take three, each more expensive. A read that fills the buffer indicates a bulk transfer, which is then spliced.
	relayChunkSize = 16 << 10
	// relayMaxReads is how many reads a flow makes before yielding to other relays.
	relayMaxReads = 16
)

// blocked reports whether data is waiting for the destination to become writable.
func (f *flow) blocked() bool { return f.pipe != nil || f.unsent != nil }

// transfer forwards data until the source is drained or the destination is full. more reports that it yielded although
// both could continue.
func (f *flow) transfer(buf []byte) (more bool, err error) {
	for range relayMaxReads {
		switch {
		case f.unsent != nil:
			f.unsent, err = f.write(f.unsent, 0)
		case f.pipe != nil:
			err = f.drain()
		case f.bulk && !f.urgent:
			err = f.splice()
		default:
			err = f.copy(buf)
		}
		if err != nil || f.blocked() {
			return false, f.handleError(err)
		}
	}
	return true, nil
}

// copy forwards up to one buffer of data. It returns syscall.EAGAIN when the source is drained.
func (f *flow) copy(chunk []byte) error {
	n, err := ReadNow(uintptr(f.from), chunk)
	if err != nil {
		f.sawHangup = false // if this is not EOF, the event was for a previous user of the descriptor
		return err
	}
	var flags uintptr
	if f.bulk = n == len(chunk); f.sawHangup && !f.bulk {
		// Send the FIN together with this data. Close is not enough: with unread input it discards unsent output.
		flags, f.forwardEOF = syscall.MSG_MORE, true
	}
	rest, err := f.write(chunk[:n], flags)
	f.unsent = bytes.Clone(rest)
	if err == nil && !f.bulk && !f.sawHangup && !f.urgent {
		return syscall.EAGAIN // further data triggers a new event
	}
	return err
}

// write writes p without blocking and returns the unwritten part.
func (f *flow) write(p []byte, flags uintptr) (rest []byte, err error) {
	n, err := writeNow(uintptr(f.to), p, flags)
	f.transferred += int64(n)
	if f.writeFailed = err != nil && err != syscall.EAGAIN; f.writeFailed || n == len(p) {
		return nil, err
	}
	return p[n:], nil
}

// splice is like copy but uses a pipe. If no descriptors are left for a pipe, the next chunk is copied instead.
func (f *flow) splice() (err error) {
	p, _ := pipes.Get().(*pipe)
	if p == nil {
		f.bulk = false
		return nil
	}
	if p.buffered, err = splice(uintptr(f.from), uintptr(p.w), pipeSize); p.buffered > 0 {
		f.pipe, f.bulk = p, p.buffered >= relayChunkSize
		return f.drain()
	}
	p.free()
	f.bulk = err != nil // only a read can distinguish EOF from urgent data
	return err
}

// drain writes out the pipe and releases it, unless the destination fills up first.
func (f *flow) drain() error {
	n, err := f.pipe.spliceTo(uintptr(f.to))
	f.transferred += int64(n)
	if f.writeFailed = err != nil && err != syscall.EAGAIN; err != nil {
		return err
	}
	f.pipe.free()
	f.pipe = nil
	return nil
}

// handleError returns err if it is a real failure, and nil for EAGAIN and EOF. It propagates the end of the source if
// forwardEOF is set.
func (f *flow) handleError(err error) error {
	if err == nil || err == syscall.EAGAIN {
		return nil
	}
	if f.forwardEOF { // fails only if the destination is gone, which the reverse flow detects
		_, _, _ = syscall.RawSyscall(syscall.SYS_SHUTDOWN, uintptr(f.to), syscall.SHUT_WR, 0)
	}
	if f.done = err == io.EOF; f.done {
		return nil
	}
	return err
}
