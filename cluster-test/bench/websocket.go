package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// HAProxy requires the key and its digest. These are the examples of RFC 6455.
const (
	webSocketRequest = "GET / HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: upgrade\r\n" +
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
	webSocketResponse = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: upgrade\r\n" +
		"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"
)

// webSocketMessage is a masked text frame with 32 bytes of payload.
var webSocketMessage = []byte("\x81\xa0\x00\x00\x00\x00" + strings.Repeat("m", 32))

// upgradeToWebSocket returns a function that sends a message on conn and reads its echo.
func upgradeToWebSocket(conn net.Conn) (exchange func() error, err error) {
	if _, err := io.WriteString(conn, webSocketRequest); err != nil {
		return nil, err
	}
	r := bufio.NewReaderSize(conn, 256)
	if response, err := http.ReadResponse(r, nil); err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		return nil, fmt.Errorf("no WebSocket upgrade: %v, %v", response, err)
	}
	echo := make([]byte, len(webSocketMessage))
	return func() error {
		conn.Write(webSocketMessage)
		_, err := io.ReadFull(r, echo)
		return err
	}, nil
}

// webSocketRoundTrip upgrades conn and exchanges one message.
func webSocketRoundTrip(conn net.Conn) error {
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	exchange, err := upgradeToWebSocket(conn)
	if err != nil {
		return err
	}
	return exchange()
}
