package search

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

// transferLocation leads to a server of its own, so that a failed connection is never the fault of a backend.
const transferLocation = `location = /custom {
	proxy_pass http://%s;
	proxy_buffering off;
	proxy_read_timeout 5m;
	proxy_http_version 1.1;
	proxy_set_header Upgrade $http_upgrade;
	proxy_set_header Connection upgrade;
}`

// transferInterval is the time between two messages of a download or a WebSocket.
const transferInterval = 2500 * time.Millisecond

// The empty text frames of a WebSocket.
const (
	clientFrame = "\x81\x80mask"
	serverFrame = "\x81\x00"
)

// transfer is what a client does with a long connection.
type transfer struct {
	name         string
	isWebSocket  bool
	isSlowClient bool // it keeps its request waiting
	onlyWaits    bool // the client sends nothing, so it would not notice a crash
	// run returns nil if the connection has worked for length. It gives up at deadline.
	run func(conn net.Conn, length time.Duration, deadline time.Time) error
}

func transfers() []transfer {
	return []transfer{
		{name: "an upload", isSlowClient: true, run: sendSlowly},
		{name: "a download", onlyWaits: true, run: receiveSlowly},
		{name: "a busy WebSocket", isWebSocket: true, run: exchangeFrames},
		{name: "a quiet WebSocket", isWebSocket: true, onlyWaits: true, run: awaitFrame},
	}
}

// sendSlowly sends a byte per second. It returns nil if any response follows the whole request.
func sendSlowly(conn net.Conn, length time.Duration, deadline time.Time) error {
	exchange := func(data string, deadline time.Time) error {
		if _, err := io.WriteString(conn, data); err != nil {
			return err
		}
		_ = conn.SetReadDeadline(deadline) // it fails only if the read does
		_, err := conn.Read(make([]byte, 1))
		return err
	}
	size := int(length / time.Second)
	data := fmt.Sprintf("POST /custom HTTP/1.1\r\nHost: site\r\nContent-Length: %d\r\n\r\n", size)
	for sent := range size {
		if err := exchange(data, time.Now().Add(time.Second)); !errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("after %d of %d bytes: %w", sent, size, cmp.Or(err, errors.New("an early response")))
		}
		data = "x"
	}
	return exchange(data, deadline)
}

func receiveSlowly(conn net.Conn, length time.Duration, deadline time.Time) error {
	body, err := openTransfer(conn, "", length, deadline)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, body)
	return err
}

func exchangeFrames(conn net.Conn, length time.Duration, deadline time.Time) error {
	frames, err := openTransfer(conn, "websocket", 0, deadline)
	for end := time.Now().Add(length); err == nil && time.Now().Before(end); {
		err = readFrame(frames)
		if err == nil {
			time.Sleep(transferInterval) // simulated
			_, err = io.WriteString(conn, clientFrame)
		}
	}
	if err != nil {
		return err
	}
	return readFrame(frames)
}

func awaitFrame(conn net.Conn, length time.Duration, deadline time.Time) error {
	frames, err := openTransfer(conn, "websocket", length, deadline)
	if err != nil {
		return err
	}
	return readFrame(frames)
}

// openTransfer sends a request for serveTransfer, and returns the body of the response, or the data of the upgraded connection.
func openTransfer(conn net.Conn, upgrade string, duration time.Duration, deadline time.Time) (io.Reader, error) {
	_ = conn.SetReadDeadline(deadline) // it fails only if the read does
	fields := "Host: site\r\n"
	want := http.StatusOK
	if upgrade != "" {
		fields += "Connection: upgrade\r\nUpgrade: " + upgrade + "\r\n"
		want = http.StatusSwitchingProtocols
	}
	if _, err := fmt.Fprintf(conn, "GET /custom?%v HTTP/1.1\r\n%s\r\n", duration, fields); err != nil {
		return nil, err
	}
	reader := bufio.NewReader(conn)
	response, err := http.ReadResponse(reader, nil)
	switch {
	case err != nil:
		return nil, err
	case response.StatusCode != want:
		return nil, errors.New(response.Status)
	case upgrade != "":
		return reader, nil
	}
	return response.Body, nil
}

func readFrame(frames io.Reader) error {
	frame := make([]byte, len(serverFrame))
	if _, err := io.ReadFull(frames, frame); err != nil {
		return err
	}
	if string(frame) != serverFrame {
		return fmt.Errorf("got a frame that begins with %x", frame)
	}
	return nil
}

// serveTransfer sends a response that takes the time in the query. On a WebSocket, it sends a frame after that time, and then one for each
// that it gets.
func serveTransfer(w http.ResponseWriter, request *http.Request) {
	duration, _ := time.ParseDuration(request.URL.RawQuery) // an upload has none
	controller := http.NewResponseController(w)
	if request.Header.Get("Upgrade") == "" {
		for range duration / transferInterval {
			fmt.Fprint(w, "x")
			_ = controller.Flush()       // the client judges the result
			time.Sleep(transferInterval) // simulated
		}
		return
	}
	conn, _, err := controller.Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	_, err = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
	time.Sleep(duration) // simulated
	for frame := make([]byte, len(clientFrame)); err == nil; {
		fmt.Fprint(conn, serverFrame)
		_, err = io.ReadFull(conn, frame)
	}
}
