package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// settleDelay is how long connections stay idle before memory is read, so that the proxies' cleanup timers can run.
const settleDelay = 5 * time.Second

// memoryPerIdleConn opens the case's connections, sends one request on each, and returns the proxy's RSS growth in KB
// per connection.
func memoryPerIdleConn(ctx context.Context, in *instance, c benchCase) (float64, error) {
	before, err := residentKB(in.PID())
	if err != nil {
		return 0, err
	}
	conns, err := openIdle(ctx, in.addr, c)
	defer func() {
		for _, conn := range conns {
			conn.Close()
		}
	}()
	if err != nil {
		return 0, err
	}
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(settleDelay):
	}
	after, err := residentKB(in.PID())
	return float64(after-before) / float64(len(conns)), err
}

// openIdle opens connections a few at a time. The caller must close them even if it returns an error.
func openIdle(ctx context.Context, addr string, c benchCase) ([]net.Conn, error) {
	const concurrency = 32
	var (
		mu    sync.Mutex
		conns []net.Conn
		first error
		all   sync.WaitGroup
	)
	for part := range concurrency {
		all.Go(func() {
			for i := part; i < c.conns && ctx.Err() == nil; i += concurrency {
				conn, err := openOne(addr, c)
				mu.Lock()
				if err != nil {
					first = fmt.Errorf("connection %d of %d: %w", len(conns)+1, c.conns, err)
					mu.Unlock()
					return
				}
				conns = append(conns, conn)
				mu.Unlock()
			}
		})
	}
	all.Wait()
	if first == nil {
		first = ctx.Err()
	}
	return conns, first
}

func openOne(addr string, c benchCase) (net.Conn, error) {
	if c.streams > 0 {
		return openOneH2(addr, c)
	}
	conn, err := dial(addr, c)
	if err != nil {
		return nil, err
	}
	if c.site == webSockets {
		err = webSocketRoundTrip(conn)
	} else {
		err = roundTrip(conn, c.requestHeader(addr))
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func roundTrip(conn net.Conn, header string) error {
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.WriteString(conn, header); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}
