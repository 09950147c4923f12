package transport

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"time"
)

// Limits for RPCs.
const (
	maxCallTimeout = time.Minute // upper limit of an RPC's timeout, and the default if it has no deadline
	frameTimeout   = 10 * time.Second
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

// IsUnknownMethod reports whether an RPC failed because the other node lacks its method. Only the text tells that from other refusals.
func IsUnknownMethod(err error) bool {
	refusal, ok := errors.AsType[*HandlerError](err)
	return ok && strings.Contains(refusal.Text, "this version of weir")
}

// HandlerError is the error message that the remote handler returned.
type HandlerError struct{ Text string }

// Error returns the text.
func (e *HandlerError) Error() string { return e.Text }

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
	for ctx.Err() == nil {
		c := l.idleRPCConns.get(addr)
		if c == nil {
			break
		}
		sent = true
		if r := l.roundTrip(ctx, c, addr, payload); r.err == nil {
			return r.bodyOrError(addr, method)
		}
	}
	c, err := l.newRPCConn(ctx, addr)
	if err != nil {
		return failed(!sent, err)
	}
	r := l.roundTrip(ctx, c, addr, payload)
	if r.err != nil {
		return failed(false, r.err)
	}
	return r.bodyOrError(addr, method)
}

// newRPCConn returns a connection that has not carried a call yet.
func (l *Link) newRPCConn(ctx context.Context, addr string) (*Conn, error) {
	pool := l.idleRPCConns
	slots := pool.dialSlots(addr)
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return nil, connectError(addr, ctx.Err())
	}
	h := pool.claimHandshake(addr)
	if h == nil {
		raw, err := l.dialTCP(ctx, addr, protocolRPC)
		if err != nil {
			return nil, err
		}
		h = &pendingHandshake{addr: addr, done: make(chan struct{})}
		go func() {
			var c *Conn
			err := l.opts.Tasks.Run("cluster connection", func() (err error) {
				c, err = l.authenticate(l.ctx, raw, addr, protocolRPC)
				return err
			})
			pool.finishHandshake(h, c, err)
		}()
	}
	select {
	case <-h.done:
	case <-ctx.Done():
		if pool.abandonHandshake(h) {
			return nil, connectError(addr, ctx.Err())
		}
	}
	return h.conn, h.err
}

// rpcResult is the outcome of a round trip.
type rpcResult struct {
	status byte
	rest   []byte // the bytes after the status
	err    error  // why there is no response
}

// bodyOrError converts a response to a body or a *CallError.
func (r rpcResult) bodyOrError(addr, method string) ([]byte, error) {
	if r.status == statusOK {
		return r.rest, nil
	}
	return nil, &CallError{Addr: addr, Method: method, HandlerNotRun: r.status == statusRefused, Err: &HandlerError{string(r.rest)}}
}

// roundTrip sends a request and reads its response, and then returns c to the pool or closes it. If ctx ends first, a late response is
// still read and dropped, so that a timeout does not cost both nodes another TLS handshake.
func (l *Link) roundTrip(ctx context.Context, c *Conn, addr string, payload []byte) rpcResult {
	deadline, _ := ctx.Deadline()
	result := make(chan rpcResult, 1)
	go l.opts.Tasks.Do("cluster RPC", func() {
		r := c.exchange(payload, deadline.Add(frameTimeout))
		if r.err == nil {
			l.idleRPCConns.put(addr, c)
		} else {
			_ = c.Close() // ignore the close error: the call has already failed
		}
		result <- r
	})
	select {
	case r := <-result:
		return r
	case <-ctx.Done():
		return rpcResult{err: ctx.Err()}
	}
}

func (c *Conn) exchange(payload []byte, deadline time.Time) (r rpcResult) {
	r.err = c.SetDeadline(deadline)
	if r.err == nil {
		r.err = writeFrame(c, payload)
	}
	var response []byte
	if r.err == nil {
		response, r.err = readFrame(c)
	}
	if r.err == nil {
		r.status, r.rest, r.err = decodeResponse(response)
	}
	return r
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

// IsUnsupported reports whether the other node has refused a call without running a handler, as for a method that its version lacks.
func IsUnsupported(err error) bool {
	callErr, isCallErr := errors.AsType[*CallError](err)
	_, isHandlerErr := errors.AsType[*HandlerError](err)
	return isCallErr && callErr.HandlerNotRun && isHandlerErr
}
