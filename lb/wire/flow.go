package wire

import (
	"bytes"
	"io"
	"syscall"
)

// flow is one direction of a Relay. Small messages are copied through the process, and long ones spliced.
type flow struct {
	from, to   int32
	pipe       *pipe  // while it holds bytes that to did not take
	rest       []byte // likewise, of those that were copied
	moved      int64
	bulk       bool // much came at once
	ending     bool // an event has told the end of from, or its failure: it is read up to there
	ended      bool // all that from has sent until its end has been passed on
	shuts      bool // the end is, too
	refused    bool // to has failed, not from
	urgent     bool // from has had an urgent byte, at which reads stop short, and splicing for good
	awaitsRoom bool // events tell when to has some
}

const (
	// relayPiece is how much is copied through the process at once. A message below that takes two system calls, through a pipe
	// it would take three, each of which costs more; what fills it is the begin of something larger, which goes through one.
	relayPiece = 16 << 10
	// relayTurns is how often a flow reads before other pairs have their turn.
	relayTurns = 16
)

// stalled tells whether bytes wait for to to take them.
func (f *flow) stalled() bool { return f.pipe != nil || f.rest != nil }

// move moves what is there until one side has nothing, or the flow is stalled; more tells that both could go on.
func (f *flow) move(buf []byte) (more bool, err error) {
	for range relayTurns {
		switch {
		case f.rest != nil:
			f.rest, err = f.write(f.rest, 0)
		case f.pipe != nil:
			err = f.drain()
		case f.bulk && !f.urgent:
			err = f.splice()
		default:
			err = f.copy(buf)
		}
		if err != nil || f.stalled() {
			return false, f.stop(err)
		}
	}
	return true, nil
}

// copy moves what is there, up to a piece. syscall.EAGAIN: that was all.
func (f *flow) copy(piece []byte) error {
	n, err := ReadNow(uintptr(f.from), piece)
	if err != nil {
		f.ending = false // if it has not ended, the event was of who had the descriptor before
		return err
	}
	var flags uintptr
	if f.bulk = n == len(piece); f.ending && !f.bulk {
		// The end leaves with these bytes. Closing would not do: with others unread it drops what has not left.
		flags, f.shuts = syscall.MSG_MORE, true
	}
	rest, err := f.write(piece[:n], flags)
	f.rest = bytes.Clone(rest)
	if err == nil && !f.bulk && !f.ending && !f.urgent {
		return syscall.EAGAIN // what comes from now on will be told
	}
	return err
}

// write returns what to does not take at once.
func (f *flow) write(p []byte, flags uintptr) (rest []byte, err error) {
	n, err := writeNow(uintptr(f.to), p, flags)
	f.moved += int64(n)
	if f.refused = err != nil && err != syscall.EAGAIN; f.refused || n == len(p) {
		return nil, err
	}
	return p[n:], nil
}

// splice is copy through a pipe. Where the process has no descriptors for one, the next piece is copied.
func (f *flow) splice() (err error) {
	p, _ := pipes.Get().(*pipe)
	if p == nil {
		f.bulk = false
		return nil
	}
	if p.held, err = splice(uintptr(f.from), uintptr(p.w), pipeSize); p.held > 0 {
		f.pipe, f.bulk = p, p.held >= relayPiece
		return f.drain()
	}
	p.free()
	f.bulk = err != nil // whether it is the end, or an urgent byte before it, only a read tells
	return err
}

// drain empties the pipe and gives it back, unless to takes no more.
func (f *flow) drain() error {
	n, err := f.pipe.spliceTo(uintptr(f.to))
	f.moved += int64(n)
	if f.refused = err != nil && err != syscall.EAGAIN; err != nil {
		return err
	}
	f.pipe.free()
	f.pipe = nil
	return nil
}

// stop tells whether what has stopped the flow is a failure. The end of from is passed on.
func (f *flow) stop(err error) error {
	if err == nil || err == syscall.EAGAIN {
		return nil
	}
	if f.shuts { // fails only where to has gone, which its own flow finds
		_, _, _ = syscall.RawSyscall(syscall.SYS_SHUTDOWN, uintptr(f.to), syscall.SHUT_WR, 0)
	}
	if f.ended = err == io.EOF; f.ended {
		return nil
	}
	return err
}
