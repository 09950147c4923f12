package app

import (
	"bufio"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"unicode/utf8"
)

const (
	webSocketGUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11" // RFC 6455 section 1.3
	maxMessage    = 1 << 20                                // bytes
)

// Opcodes (RFC 6455 section 5.2) and the close codes used here (section 7.4.1).
const (
	opContinuation = 0x0
	opText         = 0x1
	opBinary       = 0x2
	opClose        = 0x8
	opPing         = 0x9
	opPong         = 0xa

	closeProtocolError = 1002
	closeInvalidText   = 1007
	closeTooBig        = 1009
)

// closeError is the close code with which the connection must be closed.
type closeError uint16

func (e closeError) Error() string { return fmt.Sprintf("websocket closed with code %d", uint16(e)) }

// webSocket upgrades the connection and echoes text and binary messages until either side closes.
func (a *App) webSocket(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get("Sec-WebSocket-Key")
	if r.Method != http.MethodGet || !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") || key == "" {
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	if r.Header.Get("Sec-WebSocket-Version") != "13" {
		w.Header().Set("Connection", "close")
		w.Header().Set("Sec-WebSocket-Version", "13")
		w.WriteHeader(http.StatusUpgradeRequired)
		return
	}
	conn, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		sendText(w, http.StatusInternalServerError, err.Error()+"\n")
		return
	}
	defer conn.Close()
	sum := sha1.Sum([]byte(key + webSocketGUID))
	fmt.Fprintf(rw, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
		"Sec-WebSocket-Accept: %s\r\nX-Server: %s\r\n\r\n", base64.StdEncoding.EncodeToString(sum[:]), a.name)
	// The greeting is buffered with the 101 response, so that both arrive in one segment.
	if r.URL.Query().Get("greet") != "" {
		writeFrame(rw, opText, []byte("connected to "+a.name))
	}
	echoMessages(rw)
}

// echoMessages runs until the client closes or violates the protocol.
func echoMessages(rw *bufio.ReadWriter) {
	for {
		if rw.Reader.Buffered() == 0 && rw.Flush() != nil {
			return
		}
		kind, message, err := readMessage(rw)
		var bad closeError
		switch {
		case errors.As(err, &bad):
			writeFrame(rw, opClose, binary.BigEndian.AppendUint16(nil, uint16(bad)))
			rw.Flush()
			return
		case err != nil:
			return
		case kind == opClose:
			writeFrame(rw, opClose, message)
			rw.Flush()
			return
		}
		writeFrame(rw, kind, message)
	}
}

// readMessage returns the next text, binary or close message. It responds to any pings before it.
func readMessage(rw *bufio.ReadWriter) (kind byte, message []byte, err error) {
	for {
		op, fin, payload, err := readFrame(rw.Reader)
		if err != nil {
			return 0, nil, err
		}
		switch op {
		case opClose:
			return op, payload, nil
		case opPing:
			writeFrame(rw, opPong, payload)
			if err := rw.Flush(); err != nil {
				return 0, nil, err
			}
			continue
		case opPong:
			continue
		case opText, opBinary, opContinuation:
		default:
			return 0, nil, closeError(closeProtocolError)
		}
		if (op == opContinuation) != (kind != 0) {
			return 0, nil, closeError(closeProtocolError)
		}
		if op != opContinuation {
			kind = op
		}
		message = append(message, payload...)
		if len(message) > maxMessage {
			return 0, nil, closeError(closeTooBig)
		}
		if !fin {
			continue
		}
		if kind == opText && !utf8.Valid(message) {
			return 0, nil, closeError(closeInvalidText)
		}
		return kind, message, nil
	}
}

// readFrame reads and unmasks one client frame.
func readFrame(r io.Reader) (op byte, fin bool, payload []byte, err error) {
	var header [8]byte
	if _, err := io.ReadFull(r, header[:2]); err != nil {
		return 0, false, nil, err
	}
	op = header[0] & 0x0f
	fin = header[0]&0x80 != 0
	size := uint64(header[1] & 0x7f)
	if header[0]&0x70 != 0 || header[1]&0x80 == 0 || (op >= opClose && (size > 125 || !fin)) {
		return 0, false, nil, closeError(closeProtocolError)
	}
	switch size {
	case 126:
		if _, err := io.ReadFull(r, header[:2]); err != nil {
			return 0, false, nil, err
		}
		size = uint64(binary.BigEndian.Uint16(header[:2]))
	case 127:
		if _, err := io.ReadFull(r, header[:8]); err != nil {
			return 0, false, nil, err
		}
		size = binary.BigEndian.Uint64(header[:8])
	}
	if size > maxMessage {
		return 0, false, nil, closeError(closeTooBig)
	}
	var mask [4]byte
	if _, err := io.ReadFull(r, mask[:]); err != nil {
		return 0, false, nil, err
	}
	payload = make([]byte, size)
	if _, err := io.ReadFull(r, payload); err != nil {
		return 0, false, nil, err
	}
	for i := range payload {
		payload[i] ^= mask[i&3]
	}
	return op, fin, payload, nil
}

// writeFrame writes one unmasked, final frame. Write errors surface at the next Flush.
func writeFrame(w io.Writer, op byte, payload []byte) {
	header := []byte{0x80 | op}
	switch n := len(payload); {
	case n < 126:
		header = append(header, byte(n))
	case n < 1<<16:
		header = binary.BigEndian.AppendUint16(append(header, 126), uint16(n))
	default:
		header = binary.BigEndian.AppendUint64(append(header, 127), uint64(n))
	}
	w.Write(header)
	w.Write(payload)
}
