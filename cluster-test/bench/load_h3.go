package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/quic-go/qpack"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"
)

// HTTP/3 frame types.
const (
	frameData    = 0
	frameHeaders = 1
)

func appendHTTP3Frame(b []byte, kind uint64, payload []byte) []byte {
	return append(quicvarint.Append(quicvarint.Append(b, kind), uint64(len(payload))), payload...)
}

// http3Headers returns a HEADERS frame with the given names and values.
func http3Headers(pairs ...string) []byte {
	var block bytes.Buffer
	encoder := qpack.NewEncoder(&block)
	for pair := range slices.Chunk(pairs, 2) {
		_ = encoder.WriteField(qpack.HeaderField{Name: pair[0], Value: pair[1]}) // writing to a bytes.Buffer never fails
	}
	return appendHTTP3Frame(nil, frameHeaders, block.Bytes())
}

// http3Client repeats one request on a QUIC connection. It costs less than quic-go's HTTP/3 client, so that it can keep a
// proxy busy.
type http3Client struct {
	*quic.Conn
	request  []byte
	bodySize int
}

func dialHTTP3(addr string, c benchCase) (*http3Client, error) {
	conn, err := quic.DialAddr(context.Background(), addr, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h3"}}, nil)
	if err != nil {
		return nil, err
	}
	control, err := conn.OpenUniStream()
	if err == nil {
		_, err = io.WriteString(control, "\x00\x04\x00") // the stream type and empty SETTINGS
	}
	request := http3Headers(":method", "GET", ":scheme", "https", ":authority", addr, ":path", c.path)
	return &http3Client{conn, request, map[string]int{"/1k": 1 << 10, "/100k": 100 << 10}[c.path]}, err
}

func (c *http3Client) close() { _ = c.CloseWithError(0x100, "") } // H3_NO_ERROR; never fails

// get sends the request and checks the response's status and length.
func (c *http3Client) get(buf *bytes.Buffer) error {
	s, err := c.OpenStreamSync(context.Background())
	if err != nil {
		return err
	}
	_, err = s.Write(c.request)
	s.Close()
	buf.Reset()
	if _, readErr := buf.ReadFrom(s); err != nil || readErr != nil {
		return cmp.Or(err, readErr)
	}
	status := ""
	size := 0
	for buf.Len() > 0 {
		kind, _ := quicvarint.Read(buf) // a truncated frame shows in the length
		length, _ := quicvarint.Read(buf)
		payload := buf.Next(int(length))
		switch kind {
		case frameHeaders:
			field, _ := qpack.NewDecoder().Decode(payload)() // the status stays empty on error
			status = field.Value
		case frameData:
			size += len(payload)
		}
	}
	if status != "200" || size != c.bodySize {
		return fmt.Errorf("got status %q with %d bytes, want 200 with %d", status, size, c.bodySize)
	}
	return nil
}

// probeHTTP3 is probe for HTTP/3.
func probeHTTP3(addr string, c benchCase) error {
	client, err := dialHTTP3(addr, c)
	if err != nil {
		return err
	}
	defer client.close()
	return client.get(&bytes.Buffer{})
}

// runHTTP3 sends as many requests as the proxy can serve, for d.
func runHTTP3(addr string, c benchCase, d time.Duration) (o loadResult, err error) {
	var mu sync.Mutex
	var streams sync.WaitGroup
	var times []float64
	begin := time.Now()
	for range c.conns {
		client, err := dialHTTP3(addr, c)
		if err != nil {
			return o, err
		}
		defer client.close()
		for range c.streams {
			streams.Go(func() {
				var buf bytes.Buffer
				for err := error(nil); err == nil && time.Since(begin) < d; {
					start := time.Now()
					err = client.get(&buf)
					mu.Lock()
					if err != nil {
						o.Failed++
					} else {
						times = append(times, float64(time.Since(start)))
					}
					mu.Unlock()
				}
			})
		}
	}
	streams.Wait()
	o.Requests = len(times)
	o.Took = time.Since(begin)
	o.P50 = time.Duration(quantile(times, 0.5))
	o.P99 = time.Duration(quantile(times, 0.99))
	return o, nil
}
