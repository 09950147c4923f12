package upgrade

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/node/process/fdpass"
)

// protocolVersion is the protocol version. Processes with different versions interoperate by ignoring what they do not know.
const protocolVersion = 2

// messageKind is the type of a message. Receivers ignore unknown kinds.
type messageKind uint32

// Message kinds, in protocol order. The old process is the one that is serving when the upgrade begins. The kinds from
// admin.FirstHandoverKind on are chunks of the features' states, which the old process sends before msgHandoverDone.
const (
	msgHello            messageKind = iota + 1 // sent by both processes: identifies the sender with a [helloBody]
	msgRequestHandover                         // from the new process: the configuration is valid; release the cluster and the data directory
	msgSockets                                 // from the old process: a batch of listening sockets
	msgHandoverDone                            // from the old process: the cluster and the data directory are released, and all sockets are sent
	msgReadyToAccept                           // from the new process: initialization succeeded; stop accepting clients
	msgBalancerState                           // from the old process: a chunk of the balancer's state
	msgStartAccepting                          // from the old process: it has stopped accepting clients and sent all state
	msgServing                                 // from the new process: it is accepting clients
	msgCommitUpgrade                           // from the old process: the upgrade is complete and cannot be rolled back; the old process will exit
	msgReopenLogs                              // from the new process: reopen the logs, which were rotated
	msgRollback                                // from the new process: roll back the upgrade; the new process exits after serving its current clients
	msgStartupFailed                           // from the new process: it is exiting, with an error message
	msgActivatedSockets                        // from the old process: like msgSockets, for sockets from socket activation
	msgNodeWasDraining                         // from the old process, before msgStartAccepting: "weir node drain" is active
	// From the old process, before msgHandoverDone: a chunk of the runtime changes, if there is no data directory.
	msgRuntimeChanges
	// From the old process, before msgHandoverDone: the [replica.ConnQueue] through which old processes connect to the
	// one that holds the cluster state.
	msgReplicaConnQueue
	msgReloaded // from the new process: it reloaded the configuration; reload too after a rollback
	// From the new process: "weir node drain" (body 1) or "weir node up" (body 0) was run; keep that state after a rollback.
	msgDrainChanged
	msgStatsAndEventHistory // from the old process, before msgHandoverDone: a chunk of the history of statistics and events
	msgLookupResults        // from the old process, before msgHandoverDone: a chunk of the servers from its own lookups
	msgAPISockets           // from the old process, before msgHandoverDone: a batch of the sockets of api_listen
	msgAuditLog             // from the old process, before msgHandoverDone: a chunk of the audit log, if it is not all on disk
	msgVirtualIPs           // from the old process, before msgHandoverDone: a chunk of the state of the virtual IPs
	msgBGPSession           // from the old process, before msgStartAccepting: a [bgp.Handover]
)

// helloBody is the body of msgHello.
type helloBody struct {
	Protocol int    `json:"line"`
	Version  string `json:"version"`
	PID      int    `json:"pid"`

	// COMPAT(0.3.0): without Steers, an old process of 0.3.0 closes the connections that other nodes pass on to it.
	Steers bool `json:"steers,omitempty"`
}

const (
	// maxBodySize is the maximum size of a message body, in bytes.
	maxBodySize = 1 << 20
	// maxFilesPerMessage is the maximum number of files per message. Linux allows 253.
	maxFilesPerMessage = 128
)

// HandoverMessage is a message between the old and the new process of an upgrade.
type HandoverMessage struct {
	kind messageKind
	body []byte
	fds  []int // file descriptors, owned by the receiver
}

// handoverConn is one end of the connection between the two processes. One goroutine may receive while others send.
type handoverConn struct {
	*net.UnixConn
	sendMu sync.Mutex
}

// openConn returns a handoverConn for an inherited Unix socket. It takes ownership of f.
func openConn(f *os.File) (*handoverConn, error) {
	c, err := fdpass.FileConn(f)
	if err != nil {
		return nil, err
	}
	return &handoverConn{UnixConn: c}, nil
}

// setWriteTimeout sets the write deadline to d from now, or clears it if d is 0. Sends fail after the deadline,
// including those already blocked.
func (c *handoverConn) setWriteTimeout(d time.Duration) error {
	if d == 0 {
		return c.SetWriteDeadline(time.Time{})
	}
	return c.SetWriteDeadline(time.Now().Add(d))
}

// messageHeader precedes each message body.
type messageHeader struct {
	Kind messageKind
	Size uint32 // body length
}

// send sends one message, with optional files.
func (c *handoverConn) send(k messageKind, body []byte, files ...*os.File) error {
	if len(body) > maxBodySize || len(files) > maxFilesPerMessage {
		return fmt.Errorf("handover message too large: %d bytes, %d files", len(body), len(files))
	}
	b, err := binary.Append(nil, binary.LittleEndian, messageHeader{k, uint32(len(body))})
	if err != nil {
		return err
	}
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	err = fdpass.Send(c.UnixConn, b, files...)
	if err == nil && len(body) > 0 {
		_, err = c.Write(body)
	}
	return err
}

// sendHello identifies this process, which runs the given version of weir.
func (c *handoverConn) sendHello(version string) error {
	body, err := json.Marshal(helloBody{Protocol: protocolVersion, Version: version, PID: os.Getpid(), Steers: true})
	if err != nil {
		return err
	}
	return c.send(msgHello, body)
}

// sendFiles sends any number of files, in as many messages as it takes.
func (c *handoverConn) sendFiles(k messageKind, files []*os.File) error {
	for batch := range slices.Chunk(files, maxFilesPerMessage) {
		if err := c.send(k, nil, batch...); err != nil {
			return err
		}
	}
	return nil
}

// messageWriter sends its data as messages of one kind.
type messageWriter struct {
	conn *handoverConn
	kind messageKind
}

// Write implements io.Writer.
func (w messageWriter) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, maxBodySize) {
		if err := w.conn.send(w.kind, part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// receive waits for the next message. It returns io.EOF when the other end has closed, even in the middle of a message
// or with unread data.
func (c *handoverConn) receive() (m HandoverMessage, err error) {
	var h messageHeader
	b := make([]byte, binary.Size(h))
	m.fds, err = fdpass.Receive(c.UnixConn, b, maxFilesPerMessage)
	if err != nil {
		return m, io.EOF
	}
	_, err = binary.Decode(b, binary.LittleEndian, &h)
	if err == nil && h.Size > maxBodySize {
		err = fmt.Errorf("handover message too large: %d bytes", h.Size)
	}
	if err == nil {
		m.kind = h.Kind
		m.body = make([]byte, h.Size)
		if _, readErr := io.ReadFull(c, m.body); readErr != nil {
			err = io.EOF
		}
	}
	if err != nil {
		fdpass.CloseAll(m.fds)
		return HandoverMessage{}, err
	}
	return m, nil
}
