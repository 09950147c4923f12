package listen

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/pires/go-proxyproto"
)

// Lengths of a PROXY protocol header, in bytes.
const (
	maxProxyV1Len    = 107  // maximum for version 1
	proxyV2PrefixLen = 16   // fixed part before the addresses in version 2
	maxProxyV2Len    = 4096 // maximum for version 2, as in nginx
)

// ProxyHeader is a parsed PROXY protocol header. The addresses are invalid if the header has none (UNKNOWN, LOCAL or
// Unix sockets); the connection's own addresses apply then.
type ProxyHeader struct {
	Version     int
	Source      netip.AddrPort
	Destination netip.AddrPort
	TLVs        []proxyproto.TLV // the type-length-value fields of version 2
}

// TLVsByType returns the first TLV value of each type, or nil if there are none.
func (h *ProxyHeader) TLVsByType() map[byte][]byte {
	if len(h.TLVs) == 0 {
		return nil
	}
	values := make(map[byte][]byte, len(h.TLVs))
	for _, f := range slices.Backward(h.TLVs) {
		values[byte(f.Type)] = f.Value
	}
	return values
}

// ErrBrokenProxyHeader is wrapped by ReadProxyHeader errors that are due to a malformed header rather than a connection failure.
var ErrBrokenProxyHeader = errors.New("broken header")

// ReadProxyHeader reads a version 1 or 2 PROXY protocol header without consuming any data after it. conn must implement
// syscall.Conn, as those passed to Config.OnAccept do. ReadProxyHeader clears the read deadline when done. After
// timeout it returns an error that matches os.ErrDeadlineExceeded.
func ReadProxyHeader(conn net.Conn, timeout time.Duration) (*ProxyHeader, error) {
	sys, ok := conn.(syscall.Conn)
	if !ok {
		return nil, fmt.Errorf("read PROXY protocol header: %T has no file descriptor", conn)
	}
	raw, err := sys.SyscallConn()
	if err != nil {
		return nil, err
	}
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	var scan proxyHeaderScanner
	var scanErr error
	err = raw.Read(func(fd uintptr) bool {
		var done bool
		done, scanErr = scan.fill(int(fd))
		return done
	})
	if err := errors.Join(err, scanErr); err != nil {
		return nil, err
	}
	if err := conn.SetReadDeadline(time.Time{}); err != nil {
		return nil, err
	}
	return ParseProxyHeader(scan.header)
}

// ParseProxyHeader parses a complete header.
func ParseProxyHeader(header []byte) (*ProxyHeader, error) {
	r := bufio.NewReader(bytes.NewReader(header))
	h, err := proxyproto.Read(r)
	if err != nil {
		if p := parseAddresslessProxyHeader(header); p != nil {
			return p, nil
		}
		return nil, brokenHeaderError(header, err)
	}
	if r.Buffered() > 0 {
		return nil, brokenHeaderError(header, errors.New("trailing data after the PROXY protocol header"))
	}
	p := &ProxyHeader{Version: int(h.Version)}
	if h.Version == 2 {
		p.TLVs, err = h.TLVs()
		if err != nil {
			return nil, brokenHeaderError(header, err)
		}
	}
	if h.Command.IsLocal() {
		return p, nil
	}
	p.Source = addrPort(h.SourceAddr)
	p.Destination = addrPort(h.DestinationAddr)
	return p, nil
}

// parseAddresslessProxyHeader accepts address-less headers that the library rejects but nginx allows: "PROXY UNKNOWN" followed by
// anything, and version 2 with an unspecified family.
func parseAddresslessProxyHeader(header []byte) *ProxyHeader {
	switch {
	case bytes.HasPrefix(header, []byte("PROXY UNKNOWN")) && bytes.HasSuffix(header, []byte("\r\n")):
		return &ProxyHeader{Version: 1}
	case len(header) >= proxyV2PrefixLen && bytes.HasPrefix(header, proxyproto.SIGV2) && header[12] == 0x21 && header[13] == 0:
		return &ProxyHeader{Version: 2}
	}
	return nil
}

func addrPort(a net.Addr) netip.AddrPort {
	switch a := a.(type) {
	case *net.TCPAddr:
		return unmapAddrPort(a.AddrPort())
	case *net.UDPAddr:
		return unmapAddrPort(a.AddrPort())
	}
	return netip.AddrPort{}
}

func unmapAddrPort(ap netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

// brokenHeaderError formats the error like nginx, with the bytes received.
func brokenHeaderError(header []byte, cause error) error {
	return fmt.Errorf("%w: %q: %v", ErrBrokenProxyHeader, header, cause)
}

// AppendProxyHeader appends a header to dst that announces a connection from source to destination. Version is 1 or 2. Without two
// valid addresses it announces an unknown connection.
func AppendProxyHeader(dst []byte, version int, source, destination netip.AddrPort) ([]byte, error) {
	var src, to net.Addr
	if source.IsValid() && destination.IsValid() {
		src = net.TCPAddrFromAddrPort(unmapAddrPort(source))
		to = net.TCPAddrFromAddrPort(unmapAddrPort(destination))
	}
	if version == 1 && src == nil {
		return append(dst, "PROXY UNKNOWN\r\n"...), nil
	}
	b, err := proxyproto.HeaderProxyFromAddrs(byte(version), src, to).Format()
	if err != nil {
		return dst, fmt.Errorf("PROXY protocol header: %w", err)
	}
	return append(dst, b...), nil
}

// proxyHeaderScanner collects the bytes of one header. It peeks before it reads, so that data after the header stays in the
// socket.
type proxyHeaderScanner struct {
	header []byte
}

// fill reads the available header bytes and reports whether the header is complete. It returns false, nil if more must
// arrive.
func (s *proxyHeaderScanner) fill(fd int) (done bool, err error) {
	var buf [512]byte
	for {
		want := s.maxRemaining()
		n, err := recv(fd, buf[:min(want, len(buf))], syscall.MSG_PEEK)
		if err == syscall.EAGAIN {
			return false, nil
		}
		if err != nil {
			return true, os.NewSyscallError("recv", err)
		}
		if n == 0 {
			return true, brokenHeaderError(s.header, io.ErrUnexpectedEOF)
		}
		used, complete, err := s.consume(buf[:n])
		if err != nil {
			return true, err
		}
		if _, err := recv(fd, buf[:used], 0); err != nil {
			return true, os.NewSyscallError("recv", err)
		}
		if complete {
			return true, nil
		}
	}
}

func recv(fd int, p []byte, flags int) (int, error) {
	for {
		n, _, err := syscall.Recvfrom(fd, p, flags)
		if err != syscall.EINTR {
			return n, err
		}
	}
}

// maxRemaining returns the maximum number of bytes to peek at next.
func (s *proxyHeaderScanner) maxRemaining() int {
	switch {
	case !bytes.HasPrefix(s.header, proxyproto.SIGV2[:1]):
		return maxProxyV1Len - len(s.header)
	case len(s.header) < proxyV2PrefixLen:
		return proxyV2PrefixLen - len(s.header)
	default:
		return s.lengthV2() - len(s.header)
	}
}

func (s *proxyHeaderScanner) lengthV2() int {
	return proxyV2PrefixLen + int(s.header[14])<<8 + int(s.header[15])
}

// consume appends the header bytes in p, and returns their number and whether the header is complete.
func (s *proxyHeaderScanner) consume(p []byte) (used int, complete bool, err error) {
	first := append(s.header, p...)
	switch {
	case prefixDiffers(first, proxyproto.SIGV2) && prefixDiffers(first, []byte("PROXY ")):
		return 0, false, brokenHeaderError(first, proxyproto.ErrNoProxyProtocol)
	case first[0] == proxyproto.SIGV2[0]:
		return s.consumeV2(p)
	}
	end := bytes.IndexByte(p, '\n')
	if end >= 0 {
		p = p[:end+1]
	}
	s.header = append(s.header, p...)
	if end < 0 && len(s.header) >= maxProxyV1Len {
		return 0, false, brokenHeaderError(s.header, proxyproto.ErrVersion1HeaderTooLong)
	}
	return len(p), end >= 0, nil
}

func (s *proxyHeaderScanner) consumeV2(p []byte) (used int, complete bool, err error) {
	if len(s.header) < proxyV2PrefixLen {
		p = p[:min(len(p), proxyV2PrefixLen-len(s.header))]
	}
	s.header = append(s.header, p...)
	if len(s.header) < proxyV2PrefixLen {
		return len(p), false, nil
	}
	length := s.lengthV2()
	if length > maxProxyV2Len {
		return 0, false, brokenHeaderError(s.header, errors.New("header is too large"))
	}
	return len(p), len(s.header) == length, nil
}

// prefixDiffers reports whether p and signature differ within their common length.
func prefixDiffers(p, signature []byte) bool {
	n := min(len(p), len(signature))
	return !bytes.Equal(p[:n], signature[:n])
}
