package transport

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"time"
)

// Limits for RPCs.
const (
	maxCallTimeout      = time.Minute // upper limit of an RPC's timeout, and the default if it has no deadline
	idleTimeout         = time.Minute // how long an idle RPC connection stays open
	frameTimeout        = 10 * time.Second
	maxIdleConnsPerAddr = 64 // concurrent RPCs beyond this number each need a TLS handshake
	// maxDialsPerAddr keeps a burst of RPCs below the remote node's maxConcurrentHandshakes.
	maxDialsPerAddr = 16
)

// CallError reports a failed RPC.
type CallError struct {
	Addr   string
	Method string
	// HandlerNotRun is set if the handler certainly has not run and will not run.
	HandlerNotRun bool
	// Busy is set if the context ended, but the node responded to another RPC during this one. The node is then
	// reachable, and this RPC may have waited for a connection.
	Busy bool
	Err  error
}

// Error returns the method, address and cause.
func (e *CallError) Error() string { return fmt.Sprintf("RPC %q to %s: %v", e.Method, e.Addr, e.Err) }

// Unwrap returns the cause.
func (e *CallError) Unwrap() error { return e.Err }

// HandlerError is the error message that the remote handler returned.
type HandlerError struct{ Text string }

// Error returns the text.
func (e *HandlerError) Error() string { return e.Text }

// connPool holds idle RPC connections. On two busy CPUs an RPC takes 0.2 ms on an idle connection and 7 ms on a new
// one, which matters when a client request waits for another node to look up a session or key.
type connPool struct {
	mu          sync.Mutex
	idle        map[string][]*Conn       // by address, most recently used last
	dials       map[string]chan struct{} // by address, one element per dial in progress
	respondedAt map[string]time.Time     // by address, the time of the latest response
}

// respondedSince reports whether a response has arrived from addr after t.
func (p *connPool) respondedSince(addr string, t time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.respondedAt[addr].After(t)
}

// dialSlots returns the semaphore that limits concurrent dials to addr.
func (p *connPool) dialSlots(addr string) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dials[addr] == nil {
		p.dials[addr] = make(chan struct{}, maxDialsPerAddr)
	}
	return p.dials[addr]
}

// get returns an idle connection, or nil. It closes connections that have been idle for so long that the remote side
// drops them.
func (p *connPool) get(addr string) *Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.idle[addr]
	for len(list) > 0 && time.Since(list[0].idleSince) > idleTimeout {
		_ = list[0].Close()
		list = list[1:]
	}
	p.idle[addr] = list
	if len(list) == 0 {
		return nil
	}
	c := list[len(list)-1]
	p.idle[addr] = list[:len(list)-1]
	return c
}

// put returns a connection to the pool after a response, or closes it if the pool is full.
func (p *connPool) put(addr string, c *Conn) {
	p.mu.Lock()
	c.idleSince = time.Now()
	p.respondedAt[addr] = c.idleSince
	full := len(p.idle[addr]) >= maxIdleConnsPerAddr
	if !full {
		p.idle[addr] = append(p.idle[addr], c)
	}
	p.mu.Unlock()
	if full {
		_ = c.Close()
	}
}

// Call sends an RPC to the node at addr and returns the response. Any error is a *CallError. The handler may run twice,
// and may have run despite an error unless [CallError].HandlerNotRun is set.
func (l *Link) Call(ctx context.Context, addr, method string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTimeout)
	defer cancel()
	began := time.Now()
	deadline, _ := ctx.Deadline()
	failed := func(notExecuted bool, err error) ([]byte, error) {
		ended := ctx.Err() != nil || !time.Now().Before(deadline) // a dial can time out just before ctx does
		return nil, &CallError{Addr: addr, Method: method, HandlerNotRun: notExecuted, Busy: ended && l.idleRPCConns.respondedSince(addr, began), Err: err}
	}
	q := rpcRequest{method: method, timeoutMS: uint32(min(time.Until(deadline).Milliseconds(), math.MaxUint32)), body: body}
	payload, err := q.encode()
	if err != nil {
		return failed(true, err)
	}
	// Try pooled connections first, which may turn out to be dead, then a new one. sent records that the request may
	// already have reached the node.
	sent := false
	for c := l.idleRPCConns.get(addr); c != nil && ctx.Err() == nil; c = l.idleRPCConns.get(addr) {
		sent = true
		if status, rest, err := c.roundTrip(ctx, payload); err == nil {
			return l.finishCall(c, addr, method, status, rest)
		}
	}
	c, err := l.dial(ctx, addr, protocolRPC)
	if err != nil {
		return failed(!sent, err)
	}
	status, rest, err := c.roundTrip(ctx, payload)
	if err != nil {
		return failed(false, err)
	}
	return l.finishCall(c, addr, method, status, rest)
}

// finishCall returns c to the idle pool and converts an RPC response (its status byte and remaining bytes) to a body or
// a *CallError.
func (l *Link) finishCall(c *Conn, addr, method string, status byte, rest []byte) ([]byte, error) {
	l.idleRPCConns.put(addr, c)
	if status == statusOK {
		return rest, nil
	}
	return nil, &CallError{Addr: addr, Method: method, HandlerNotRun: status == statusRefused, Err: &HandlerError{string(rest)}}
}

// roundTrip sends a request and reads its response. On an error, or when ctx ends, it closes the connection so that a
// late response cannot reach another caller.
func (c *Conn) roundTrip(ctx context.Context, payload []byte) (status byte, rest []byte, err error) {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() }) // closing the connection interrupts a blocked read when ctx ends
	err = writeFrame(c, payload)
	var response []byte
	if err == nil {
		response, err = readFrame(c)
	}
	if err == nil {
		status, rest, err = decodeResponse(response)
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = c.Close() // ignore the close error: the call has already failed
	}
	return status, rest, err
}

// serveCalls serves the RPCs of one connection sequentially.
func (l *Link) serveCalls(c *Conn) {
	defer c.Close()
	for {
		if c.SetReadDeadline(time.Now().Add(idleTimeout+frameTimeout)) != nil {
			return
		}
		payload, err := readFrame(c)
		if err == nil {
			err = l.serveCall(c, payload)
		}
		if errors.Is(err, errMalformedFrame) {
			l.logRejection(c, fmt.Errorf("read RPC from node %s: %w", c.remoteNode.ID, err))
		}
		if err != nil {
			return // idle timeout, or the remote side has closed
		}
	}
}

// serveCall serves one RPC.
func (l *Link) serveCall(c *Conn, payload []byte) error {
	q, err := decodeRequest(payload)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(l.ctx, min(time.Duration(q.timeoutMS)*time.Millisecond, maxCallTimeout))
	defer cancel()
	resp := l.handleRequest(ctx, c.remoteNode, &q)
	if err := c.SetWriteDeadline(time.Now().Add(frameTimeout)); err != nil {
		return err
	}
	return writeFrame(c, resp)
}

// handleRequest runs the handler of an RPC and returns the encoded response.
func (l *Link) handleRequest(ctx context.Context, from RemoteNode, q *rpcRequest) []byte {
	if err := l.opts.AdmitRPCCaller(from); err != nil {
		return encodeResponse(statusRefused, []byte(err.Error()))
	}
	h := l.opts.RPCHandlers[q.method]
	if h == nil {
		return encodeResponse(statusRefused, fmt.Appendf(nil, "RPC method %q is not supported by this version of weir", q.method))
	}
	var body []byte
	err := l.opts.Tasks.Run("cluster RPC handler", func() (err error) {
		body, err = h(ctx, from, q.body)
		return err
	})
	switch {
	case err != nil:
		return encodeResponse(statusHandlerFailed, []byte(err.Error()))
	case len(body) > MaxBodySize:
		return encodeResponse(statusHandlerFailed, fmt.Appendf(nil, "RPC response of %d bytes exceeds the limit of %d", len(body), MaxBodySize))
	}
	return encodeResponse(statusOK, body)
}

// IsDialError reports whether a call failed because nothing listens at the address or it is unreachable.
func IsDialError(err error) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op == "dial"
}
