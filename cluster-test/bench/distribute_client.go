package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"syscall"
)

// A rawConn is a blocking TCP socket. Unlike a net.Conn, it does all its work in the calling thread, whose CPU time is measured.
type rawConn int

func dialRaw(from, to netip.Addr) (rawConn, error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, os.NewSyscallError("socket", err)
	}
	timeout := &syscall.Timeval{Sec: 5}
	err = errors.Join(
		syscall.SetsockoptTimeval(fd, syscall.SOL_SOCKET, syscall.SO_RCVTIMEO, timeout),
		syscall.SetsockoptTimeval(fd, syscall.SOL_SOCKET, syscall.SO_SNDTIMEO, timeout),
		syscall.Bind(fd, &syscall.SockaddrInet4{Addr: from.As4()}),
		syscall.Connect(fd, &syscall.SockaddrInet4{Addr: to.As4(), Port: 80}),
	)
	if err != nil {
		syscall.Close(fd)
		return 0, fmt.Errorf("connect to %s: %w", to, err)
	}
	return rawConn(fd), nil
}

func (c rawConn) close() { syscall.Close(int(c)) }

func (c rawConn) sendRequest(path string) error {
	_, err := syscall.Write(int(c), []byte("GET "+path+" HTTP/1.1\r\nHost: bench\r\n\r\n"))
	return os.NewSyscallError("write", err)
}

// readResponse reads a successful response with a body of the given size into buf, and returns that body.
func (c rawConn) readResponse(buf []byte, size int) ([]byte, error) {
	for filled := 0; ; {
		n, err := syscall.Read(int(c), buf[filled:])
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case err != nil:
			return nil, os.NewSyscallError("read", err)
		case n == 0:
			return nil, fmt.Errorf("incomplete response %q", buf[:filled])
		}
		filled += n
		header, body, hasHeader := bytes.Cut(buf[:filled], []byte("\r\n\r\n"))
		if hasHeader && !bytes.HasPrefix(header, []byte("HTTP/1.1 200 ")) {
			return nil, fmt.Errorf("unexpected response %q", header)
		}
		if len(body) >= size {
			return body, nil
		}
	}
}

// sendRequests makes count requests for 1 KB, and keeps one in flight on each connection.
func sendRequests(conns []rawConn, count int) error {
	var buf [4096]byte
	for i := range count + len(conns) {
		conn := conns[i%len(conns)]
		if i >= len(conns) {
			if _, err := conn.readResponse(buf[:], 1<<10); err != nil {
				return err
			}
		}
		if i < count {
			if err := conn.sendRequest("/1k"); err != nil {
				return err
			}
		}
	}
	return nil
}
