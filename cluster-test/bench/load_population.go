package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/http2"
)

// proxyPIDVariable passes the proxy's process ID to a load generator, or those of all loaded nodes with commas between them.
const proxyPIDVariable = "BENCH_PROXY_PID"

func proxyPIDs() (pids []int, err error) {
	for text := range strings.SplitSeq(os.Getenv(proxyPIDVariable), ",") {
		pid, err := strconv.Atoi(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", proxyPIDVariable, err)
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// populationWarmup lets connections become idle, and weir release the memory of their setup, before the measurement starts.
const populationWarmup = 6 * time.Second

// runPopulation keeps many connections open, each with occasional requests. It measures the proxy itself, so that
// connecting and disconnecting do not count. The open file limit may reduce the number of connections.
func runPopulation(addr string, c benchCase, d time.Duration) (loadResult, error) {
	pids, err := proxyPIDs()
	if err != nil {
		return loadResult{}, err
	}
	pid := pids[0]
	exchanges, err := connectAll(addr, c)
	if err != nil {
		return loadResult{}, err
	}
	clients := make([]steadyClient, len(exchanges))
	start := time.Now()
	begin := start.Add(populationWarmup)
	end := begin.Add(d)
	var all sync.WaitGroup
	for i, exchange := range exchanges {
		all.Go(func() {
			for due := start.Add(c.nextPause()); due.Before(end); due = due.Add(c.nextPause()) {
				time.Sleep(time.Until(due))
				sent := time.Now()
				if exchange() != nil {
					clients[i].failed++
					return
				}
				if !sent.Before(begin) {
					clients[i].times = append(clients[i].times, time.Since(sent))
				}
			}
		})
	}
	time.Sleep(time.Until(begin))
	before, beforeErr := cpuTime(pid)
	all.Wait()
	after, afterErr := cpuTime(pid)
	result := summarize(clients, d)
	result.CPU = after - before
	result.ResidentKB, err = residentKB(pid)
	return result, errors.Join(beforeErr, afterErr, err)
}

// nextPause returns the time from one request of a connection to its next.
func (c benchCase) nextPause() time.Duration {
	return time.Duration(rand.ExpFloat64() * float64(c.thinkTime))
}

// connectAll opens the connections, and returns for each a function that sends a request and reads its response.
func connectAll(addr string, c benchCase) ([]func() error, error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return nil, err
	}
	limit := int(files.Cur - files.Cur/8) // proxies close idle connections when few descriptors are left
	if c.site == webSockets {
		limit /= 2
	}
	const dialers = 200
	exchanges := make([]func() error, min(c.conns, limit))
	errs := make([]error, dialers)
	var all sync.WaitGroup
	for first := range dialers {
		all.Go(func() {
			for i := first; i < len(exchanges) && errs[first] == nil; i += dialers {
				exchanges[i], errs[first] = connectOne(addr, c)
				if errs[first] == nil {
					errs[first] = exchanges[i]()
				}
			}
		})
	}
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return nil, err
		}
	}
	return exchanges, nil
}

func connectOne(addr string, c benchCase) (exchange func() error, err error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	conn.(*net.TCPConn).SetLinger(0) // leave no port in TIME_WAIT
	if c.streams > 0 {
		return connectHTTP2(tls.Client(conn, x25519Config("h2")), c)
	}
	if c.key != plain {
		conn = tls.Client(conn, x25519Config())
	}
	if c.site == webSockets {
		return upgradeToWebSocket(conn)
	}
	counter := &countingReader{r: conn}
	s := &steadyClient{conn: conn, r: bufio.NewReaderSize(counter, 256), request: []byte(c.requestHeader(addr))}
	err = s.exchange()
	s.response = make([]byte, counter.n)
	return s.fastExchange, err
}

// connectHTTP2 is a minimal HTTP/2 client for one request at a time.
func connectHTTP2(conn net.Conn, c benchCase) (exchange func() error, err error) {
	var out bytes.Buffer
	framer := http2.NewFramer(&out, conn)
	stream := uint32(1)
	out.WriteString(http2.ClientPreface)
	framer.WriteSettings()
	framer.WriteWindowUpdate(0, 1<<30)
	request := fmt.Appendf(nil, "\x82\x87\x01\x01a\x04%c%s", len(c.path), c.path) // HPACK: GET, https, authority "a", the path
	return func() error {
		framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: request, EndStream: true, EndHeaders: true})
		stream += 2
		if _, err := out.WriteTo(conn); err != nil {
			return err
		}
		for received := 0; ; {
			frame, err := framer.ReadFrame()
			switch f := frame.(type) {
			case nil:
				return err
			case *http2.SettingsFrame:
				if !f.IsAck() {
					framer.WriteSettingsAck()
					out.WriteTo(conn)
				}
			case *http2.DataFrame:
				received += len(f.Data())
				if f.StreamEnded() && received != 1<<10 {
					return fmt.Errorf("got %d bytes, want 1024", received)
				} else if f.StreamEnded() {
					return nil
				}
			}
		}
	}, nil
}
