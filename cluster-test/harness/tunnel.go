package harness

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

// Tunnel is a WebSocket connection to an echoing backend.
type Tunnel struct {
	net.Conn
	in *bufio.Reader
}

// OpenTunnel performs the WebSocket handshake on conn.
func OpenTunnel(conn net.Conn) (*Tunnel, error) {
	w := &Tunnel{Conn: conn, in: bufio.NewReader(conn)}
	if err := conn.SetDeadline(time.Now().Add(Timeout)); err != nil {
		return nil, err
	}
	fmt.Fprint(conn, "GET /wstunnel/ HTTP/1.1\r\nHost: weir\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
	resp, err := http.ReadResponse(w.in, nil)
	if err == nil && resp.StatusCode != http.StatusSwitchingProtocols {
		err = fmt.Errorf("handshake: %s", resp.Status)
	}
	return w, err
}

// Echo sends a message and returns an error unless it is echoed.
func (w *Tunnel) Echo() error {
	// A text frame with a zero mask, and the expected echo.
	const message, response = "\x81\x84\x00\x00\x00\x00ping", "\x81\x04ping"
	if err := w.SetDeadline(time.Now().Add(Timeout)); err != nil {
		return err
	}
	if _, err := io.WriteString(w, message); err != nil {
		return err
	}
	buf := make([]byte, len(response))
	if _, err := io.ReadFull(w.in, buf); err != nil || string(buf) != response {
		return fmt.Errorf("echo: %q %w", buf, err)
	}
	return nil
}
