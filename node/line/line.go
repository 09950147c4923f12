// Package line carries messages and file descriptors between the old and the new process during a binary upgrade.
// docs/formats.md describes the protocol.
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

// Version is the protocol version. Processes with different versions interoperate by ignoring what they do not know.
const Version = 2

// MinReplicationVersion is the first version whose processes replicate state over a [Queue].
const MinReplicationVersion = 2

// Kind is the type of a message. Receivers ignore unknown kinds.
type Kind uint32

// Message kinds, in protocol order. Each comment starts with the sender: the old process, which is serving when the
// upgrade begins, or the new one.
const (
	Hello            Kind = iota + 1 // both: identifies the sender with a [Greeting]
	RequestHandover                  // new: the configuration is valid; release the cluster and the data directory
	Sockets                          // old: a batch of listening sockets
	HandoverDone                     // old: both are released, and all sockets are sent
	Ready                            // new: initialization succeeded; stop accepting clients
	State                            // old: a chunk of server and client state
	Proceed                          // old: stopped accepting clients, and all state is sent
	Serving                          // new: accepting clients
	Commit                           // old: the watch period is over; the old process exits
	Reopen                           // new: reopen the logs, which were rotated
	Rollback                         // new: shutting down after serving its current clients; take over again
	Failed                           // new: exiting, with an error message
	ActivatedSockets                 // old: like Sockets, for sockets from socket activation
	Drained                          // old: before Proceed, the node is draining; see "weir node drain"
	RuntimeState                     // old: before HandoverDone, a chunk of the runtime changes, if there is no data directory
	Replicas                         // old: before HandoverDone, the [Queue] by which replicas reach the primary
	Reloaded                         // new: the configuration was reloaded; reload too after a rollback
	Draining                         // new: "weir node drain" (body 1) or "weir node up" (body 0), likewise for a rollback
)

// Greeting is the body of Hello.
type Greeting struct {
	Line    int    `json:"line"` // protocol Version
	Version string `json:"version"`
	PID     int    `json:"pid"`
}

const (
	// maxBody is the maximum size of a message body, in bytes.
	maxBody = 1 << 20
	// maxFiles is the maximum number of files per message. Linux allows 253.
	maxFiles = 128
)

// Message is a received message.
type Message struct {
	Kind  Kind
	Body  []byte
	Files []int // file descriptors, owned by the receiver
}

// Line is one end of the connection between the two processes. One goroutine may receive while others send.
type Line struct {
	conn   *net.UnixConn
	sendMu sync.Mutex
}

// Open returns a Line for an inherited unix socket. It takes ownership of f.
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
	c, err := net.FileConn(f) // duplicates the descriptor
	if err != nil {
		return nil, err
	}
	conn, ok := c.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(errors.New("it is no unix socket"), c.Close())
	}
	return conn, nil
}

// Close closes the connection. The other end receives io.EOF.
func (l *Line) Close() error { return l.conn.Close() }

// SetWriteTimeout sets the write deadline to d from now, or clears it if d is 0. Sends fail after the deadline,
// including those already blocked.
func (l *Line) SetWriteTimeout(d time.Duration) error {
	if d == 0 {
		return l.conn.SetWriteDeadline(time.Time{})
	}
	return l.conn.SetWriteDeadline(time.Now().Add(d))
}

// messageHeader precedes each message body.
type messageHeader struct {
	Kind Kind
	Size uint32 // body length
}

// Send sends one message, with optional files.
func (l *Line) Send(k Kind, body []byte, files ...*os.File) error {
	if len(body) > maxBody || len(files) > maxFiles {
		return fmt.Errorf("a message of %d bytes and %d files is too large", len(body), len(files))
	}
	b, err := binary.Append(nil, binary.LittleEndian, messageHeader{k, uint32(len(body))})
	if err != nil {
		return err
	}
	var rights []byte
	if len(files) > 0 {
		fds, err := rawFDs(files)
		if err != nil {
			return err
		}
		rights = syscall.UnixRights(fds...)
	}
	l.sendMu.Lock()
	defer l.sendMu.Unlock()
	if _, _, err := l.conn.WriteMsgUnix(b, rights, nil); err != nil {
		return err
	}
	if len(body) > 0 {
		_, err = l.conn.Write(body)
	}
	return err
}

// rawFDs returns the descriptors of files. [os.File.Fd] would make them blocking in every process that shares them.
func rawFDs(files []*os.File) ([]int, error) {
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

// SendJSON sends a message with a JSON body.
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

// Writer returns a writer that sends its data as messages of kind k.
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

// Receive waits for the next message. It returns io.EOF when the other end has closed, even in the middle of a message
// or with unread data.
func (l *Line) Receive() (m Message, err error) {
	var h messageHeader
	b, rights := make([]byte, binary.Size(h)), make([]byte, syscall.CmsgSpace(4*maxFiles))
	n, r, _, _, err := l.conn.ReadMsgUnix(b, rights)
	if err == nil && n < len(b) {
		_, err = io.ReadFull(l.conn, b[n:])
	}
	if err != nil {
		return m, io.EOF
	}
	if m.Files, err = parseRights(rights[:r]); err != nil {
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

// Discard closes the files of an ignored message.
func (m *Message) Discard() {
	for _, fd := range m.Files {
		_ = syscall.Close(fd)
	}
	m.Files = nil
}

// parseRights returns the descriptors in an SCM_RIGHTS control message and marks them close-on-exec.
func parseRights(rights []byte) (fds []int, err error) {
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
