// Package line carries messages and open files between a process and its successor, the program that takes its place in an
// upgrade. docs/formats.md tells what passes over it.
package line

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Version is that of the messages. A program takes over from one that says another version, too: what it does not know it passes over.
const Version = 2

// Replicating is the first version whose processes replicate state over a [Queue].
const Replicating = 2

// Kind tells what a message says. Those that a program does not know it passes over.
type Kind uint32

// The kinds of messages, in the order in which they come. The old process is the one that serves when the upgrade begins.
const (
	Hello    Kind = iota + 1 // both: who speaks, a [Greeting]
	GiveWay                  // new: the configuration can be read; leave the cluster and the data folder to me
	Sockets                  // old: some listening sockets, as files
	Given                    // old: that is done, and there are no more sockets
	Ready                    // new: all that can fail is done; take no more clients
	State                    // old: a part of what is known of servers and clients
	Go                       // old: no more clients are taken here, and there is no more state
	Serving                  // new: clients are taken
	Yours                    // old: your time of trial is over, I go
	Reopen                   // new: open the logs anew, they were moved away
	Return                   // new: I was told to end; take everything back, I serve those who have come
	Failed                   // new: why I end, in words
	Lent                     // old: as Sockets, those that a supervisor has lent
	Drained                  // old: before Go, clients are sent to other nodes; see "weir node drain"
	Agreed                   // old: before Given, a part of the changes made at run time, if no data folder has them
	Replicas                 // old: before Given, the [Queue] by which replicas reach the primary
	Reloaded                 // new: the configuration was reloaded; reload too after a rollback
	Draining                 // new: "weir node drain" (body 1) or "weir node up" (body 0), likewise for a rollback
)

// Greeting is the body of Hello.
type Greeting struct {
	Line    int    `json:"line"` // the Version of the messages
	Version string `json:"version"`
	PID     int    `json:"pid"`
}

const (
	// maxBody bounds a message, in bytes.
	maxBody = 1 << 20
	// maxFiles is how many files go with one message; Linux takes 253.
	maxFiles = 128
)

// Message is one that has come.
type Message struct {
	Kind  Kind
	Body  []byte
	Files []int // descriptors, which are the receiver's
}

// Line is one end of the line. One goroutine may receive while others send.
type Line struct {
	conn    *net.UnixConn
	sending sync.Mutex
}

// Open takes over an end that came as an open file.
func Open(f *os.File) (*Line, error) {
	conn, err := unixConn(f)
	if err != nil {
		return nil, err
	}
	return &Line{conn: conn}, nil
}

// unixConn converts f to a connection and closes f.
func unixConn(f *os.File) (*net.UnixConn, error) {
	defer f.Close()
	c, err := net.FileConn(f) // on a duplicate
	if err != nil {
		return nil, err
	}
	conn, ok := c.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(errors.New("it is no unix socket"), c.Close())
	}
	return conn, nil
}

// Close ends the line, which the other end sees.
func (l *Line) Close() error { return l.conn.Close() }

// Limit bounds for how long from now on something may be said to an end that does not listen; 0: for ever. What is said after that fails, also
// if it was begun before.
func (l *Line) Limit(d time.Duration) error {
	if d == 0 {
		return l.conn.SetWriteDeadline(time.Time{})
	}
	return l.conn.SetWriteDeadline(time.Now().Add(d))
}

// head is how a message begins.
type head struct {
	Kind Kind
	Size uint32 // of the body
}

// Send says something.
func (l *Line) Send(k Kind, body []byte, files ...*os.File) error {
	if len(body) > maxBody || len(files) > maxFiles {
		return fmt.Errorf("a message of %d bytes and %d files is too large", len(body), len(files))
	}
	b, err := binary.Append(nil, binary.LittleEndian, head{k, uint32(len(body))})
	if err != nil {
		return err
	}
	var rights []byte
	if len(files) > 0 {
		fds, err := numbers(files)
		if err != nil {
			return err
		}
		rights = syscall.UnixRights(fds...)
	}
	l.sending.Lock()
	defer l.sending.Unlock()
	if _, _, err := l.conn.WriteMsgUnix(b, rights, nil); err != nil {
		return err
	}
	if len(body) > 0 {
		_, err = l.conn.Write(body)
	}
	return err
}

// numbers are the descriptors of files. [os.File.Fd] would make them blocking, in all processes that have them.
func numbers(files []*os.File) ([]int, error) {
	fds := make([]int, len(files))
	for i, f := range files {
		raw, err := f.SyscallConn()
		if err == nil {
			err = raw.Control(func(fd uintptr) { fds[i] = int(fd) })
		}
		if err != nil {
			return nil, err
		}
	}
	return fds, nil
}

// SendJSON says something that has fields.
func (l *Line) SendJSON(k Kind, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return l.Send(k, text)
}

// SendFiles sends any number of files, in as many messages as it takes.
func (l *Line) SendFiles(k Kind, files []*os.File) error {
	for len(files) > 0 {
		n := min(len(files), maxFiles)
		if err := l.Send(k, nil, files[:n]...); err != nil {
			return err
		}
		files = files[n:]
	}
	return nil
}

// Writer returns what says all that is written as messages of one kind.
func (l *Line) Writer(k Kind) io.Writer { return &writer{l, k} }

type writer struct {
	line *Line
	kind Kind
}

// Write implements io.Writer.
func (w *writer) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(len(p), n+maxBody)]
		if err := w.line.Send(w.kind, part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// Receive waits for the next message. The error is io.EOF when the other end has gone, be it in the middle of a message or without having read
// all that was said to it.
func (l *Line) Receive() (m Message, err error) {
	var h head
	b, rights := make([]byte, binary.Size(h)), make([]byte, syscall.CmsgSpace(4*maxFiles))
	n, r, _, _, err := l.conn.ReadMsgUnix(b, rights)
	if err == nil && n < len(b) {
		_, err = io.ReadFull(l.conn, b[n:])
	}
	if err != nil {
		return m, io.EOF
	}
	if m.Files, err = descriptors(rights[:r]); err != nil {
		return m, err
	}
	if _, err = binary.Decode(b, binary.LittleEndian, &h); err == nil && h.Size > maxBody {
		err = fmt.Errorf("a message of %d bytes", h.Size)
	}
	if err == nil {
		m.Kind, m.Body = h.Kind, make([]byte, h.Size)
		if _, failed := io.ReadFull(l.conn, m.Body); failed != nil {
			err = io.EOF
		}
	}
	if err != nil {
		m.Discard()
	}
	return m, err
}

// Discard closes the files of a message that is not heeded.
func (m *Message) Discard() {
	for _, fd := range m.Files {
		_ = syscall.Close(fd) // nobody uses it
	}
	m.Files = nil
}

// descriptors takes over what came with a message.
func descriptors(rights []byte) (fds []int, err error) {
	if len(rights) == 0 {
		return nil, nil
	}
	list, err := syscall.ParseSocketControlMessage(rights)
	if err != nil {
		return nil, err
	}
	for i := range list {
		part, err := syscall.ParseUnixRights(&list[i])
		if err != nil {
			return nil, err
		}
		fds = append(fds, part...)
	}
	for _, fd := range fds {
		syscall.CloseOnExec(fd)
	}
	return fds, nil
}
