package link

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"time"
)

// Limits for RPCs.
const (
	maxCallTimeout = time.Minute // also the timeout of a call without a deadline
	idleTimeout    = time.Minute // how long a connection waits for the next call
	frameTimeout   = 10 * time.Second
	maxIdle        = 4 // idle connections per address
)

// CallError reports a failed RPC.
type CallError struct {
	Addr   string
	Method string
	// NotExecuted is set if the handler certainly has not run and will not run.
	NotExecuted bool
	Err         error
}

// Error returns the method, address and cause.
func (e *CallError) Error() string { return fmt.Sprintf("call %q of %s: %v", e.Method, e.Addr, e.Err) }

// Unwrap returns the cause.
func (e *CallError) Unwrap() error { return e.Err }

// HandlerError is the error message that the remote handler returned.
type HandlerError struct{ Text string }

// Error returns the text.
func (e *HandlerError) Error() string { return e.Text }

// pool holds idle RPC connections. On two busy processors a call takes 0.2 ms on an idle connection and 7 ms on a new
// one; a request that looks up its session on another node allows 15 ms.
type pool struct {
	mu   sync.Mutex
	idle map[string][]*Conn // by address, most recently used last
}

// get returns an idle connection, or nil. It closes connections that have been idle for so long that the remote side
// drops them.
func (p *pool) get(addr string) *Conn {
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

// put returns a connection to the pool, or closes it if the pool is full.
func (p *pool) put(addr string, c *Conn) {
	p.mu.Lock()
	full := len(p.idle[addr]) >= maxIdle
	if !full {
		c.idleSince = time.Now()
		p.idle[addr] = append(p.idle[addr], c)
	}
	p.mu.Unlock()
	if full {
		_ = c.Close()
	}
}

// Call sends an RPC to the node at addr and returns the response. Any error is a *CallError. The handler may run twice,
// and may have run despite an error unless [CallError].NotExecuted is set.
func (l *Link) Call(ctx context.Context, addr, method string, body []byte) ([]byte, error) {
	failed := func(notExecuted bool, err error) ([]byte, error) {
		return nil, &CallError{Addr: addr, Method: method, NotExecuted: notExecuted, Err: err}
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	q := request{method: method, timeoutMS: uint32(min(time.Until(deadline).Milliseconds(), math.MaxUint32)), body: body}
	payload, err := q.encode()
	if err != nil {
		return failed(true, err)
	}
	// An idle connection may turn out to be dead when it is used. The last attempt always uses a new connection.
	sent := false
	for c := l.pool.get(addr); c != nil && ctx.Err() == nil; c = l.pool.get(addr) {
		sent = true
		if status, rest, err := c.roundTrip(ctx, payload); err == nil {
			return l.finishCall(c, addr, method, status, rest)
		}
	}
	c, err := l.dial(ctx, addr, protocolCall)
	if err != nil {
		return failed(!sent, err)
	}
	status, rest, err := c.roundTrip(ctx, payload)
	if err != nil {
		return failed(false, err)
	}
	return l.finishCall(c, addr, method, status, rest)
}

// finishCall returns the connection to the pool and converts the response to the results of Call.
func (l *Link) finishCall(c *Conn, addr, method string, status byte, rest []byte) ([]byte, error) {
	l.pool.put(addr, c)
	if status == statusOK {
		return rest, nil
	}
	return nil, &CallError{Addr: addr, Method: method, NotExecuted: status == statusRefused, Err: &HandlerError{string(rest)}}
}

// roundTrip sends a request and reads its response. On an error, or when ctx ends, it closes the connection so that a
// late response cannot reach another caller.
func (c *Conn) roundTrip(ctx context.Context, payload []byte) (status byte, rest []byte, err error) {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() }) // interrupts the read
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
		_ = c.Close() // the earlier error is more useful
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
		if errors.Is(err, errFrame) {
			l.logRejection(c, fmt.Errorf("node %s: %w", c.node.ID, err))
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
	resp := l.handle(ctx, c.node, &q)
	if err := c.SetWriteDeadline(time.Now().Add(frameTimeout)); err != nil {
		return err
	}
	return writeFrame(c, resp)
}

// handle runs the handler of an RPC and returns the encoded response.
func (l *Link) handle(ctx context.Context, from Node, q *request) []byte {
	if err := l.o.AdmitCaller(from); err != nil {
		return encodeResponse(statusRefused, []byte(err.Error()))
	}
	h := l.o.Handlers[q.method]
	if h == nil {
		return encodeResponse(statusRefused, fmt.Appendf(nil, "this version of weir knows no call %q", q.method))
	}
	body, err := l.runWithRecover(func() ([]byte, error) { return h(ctx, from, q.body) })
	switch {
	case err != nil:
		return encodeResponse(statusFailed, []byte(err.Error()))
	case len(body) > MaxBody:
		return encodeResponse(statusFailed, fmt.Appendf(nil, "the answer has %d bytes, more than %d", len(body), MaxBody))
	}
	return encodeResponse(statusOK, body)
}

// runWithRecover runs a handler and turns a panic into an error, so that the process keeps serving clients.
func (l *Link) runWithRecover(h func() ([]byte, error)) (body []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
			l.o.Log(fmt.Sprintf("%v\n%s", err, debug.Stack()))
		}
	}()
	return h()
}
