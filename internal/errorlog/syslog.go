package errorlog

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errno"
)

// maxSyslogHeader is the maximum size of priority, time, host name and tag. A full-length error line fits after it.
const maxSyslogHeader = 21 + 255 + 1 + 32 + 2

// SyslogOptions is one syslog destination.
type SyslogOptions struct {
	Server   string // "host:port" or "unix:/path"
	Facility string // "local7" if empty
	Severity Level  // syslog severity of access log lines; Info if 0. Error log lines use their own level
	Tag      string // "nginx" if empty
	NoHost   bool   // omit the host name
}

// Syslog sends lines to a syslog server as RFC 3164 datagrams. Sending never blocks: a datagram that does not fit is
// dropped. It is safe for concurrent use.
type Syslog struct {
	set        *OutputSet
	opts       SyslogOptions
	network    string
	address    string
	facility   int
	severity   Level
	hostAndTag string // the part of the syslog header between the timestamp and the message
	refs       int    // guarded by set.mu

	mu       sync.Mutex
	conn     net.Conn
	rawConn  syscall.RawConn
	packet   []byte
	sendFunc func(fd uintptr) bool // the sendPacket method value, created once so that sending does not allocate
	sendErr  error                 // result of the last send
}

// facilities holds the syslog facility names, indexed by number.
var facilities = []string{
	"kern", "user", "mail", "daemon", "auth", "intern", "lpr", "news", "uucp", "clock", "authpriv",
	"ftp", "ntp", "audit", "alert", "cron",
	"local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
}

func newSyslog(s *OutputSet, o SyslogOptions) (*Syslog, error) {
	l := &Syslog{set: s, opts: o, severity: cmp.Or(o.Severity, Info)}
	l.facility = slices.Index(facilities, cmp.Or(o.Facility, "local7"))
	if l.facility < 0 {
		return nil, fmt.Errorf("unknown syslog facility %q", o.Facility)
	}
	if path, ok := strings.CutPrefix(o.Server, "unix:"); ok {
		l.network = "unixgram"
		l.address = path
	} else {
		addr, err := net.ResolveUDPAddr("udp", o.Server)
		if err != nil {
			return nil, fmt.Errorf("host not found in syslog server %q: %w", o.Server, err)
		}
		l.network = "udp"
		l.address = addr.String()
	}
	l.hostAndTag = cmp.Or(o.Tag, "nginx") + ": "
	if !o.NoHost && s.hostname != "" {
		l.hostAndTag = s.hostname + " " + l.hostAndTag
	}
	l.sendFunc = l.sendPacket
	return l, nil
}

func (l *Syslog) writeLine(level Level, line []byte) error { return l.Send(level, line) }

// Write sends an access log line with the configured severity.
func (l *Syslog) Write(line []byte) (int, error) {
	if err := l.Send(l.severity, line); err != nil {
		return 0, err
	}
	return len(line), nil
}

// Send sends one line, without its newline, with the given severity.
func (l *Syslog) Send(severity Level, line []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil {
		if err := l.dial(); err != nil {
			return err
		}
	}
	l.packet = l.appendHeader(l.packet[:0], severity)
	l.packet = append(l.packet, bytes.TrimSuffix(line, []byte("\n"))...)
	if err := l.rawConn.Write(l.sendFunc); err != nil {
		l.sendErr = err
	}
	if l.sendErr != nil {
		_ = l.conn.Close() // redial on the next message, in case the server has restarted
		l.conn = nil
		return fmt.Errorf("send() to syslog server %q failed (%w)", l.opts.Server, errno.Of(l.sendErr))
	}
	return nil
}

// sendPacket makes one attempt and always returns true, because a request must not block on the log server.
func (l *Syslog) sendPacket(fd uintptr) bool {
	for {
		_, l.sendErr = syscall.Write(int(fd), l.packet)
		if l.sendErr != syscall.EINTR {
			return true
		}
	}
}

func (l *Syslog) dial() error {
	conn, err := net.Dial(l.network, l.address)
	if err != nil {
		return fmt.Errorf("connect() to syslog server %q failed (%w)", l.opts.Server, errno.Of(err))
	}
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		_ = conn.Close() // the connection was never used, so a close error does not matter
		return fmt.Errorf("connect() to syslog server %q failed (%w)", l.opts.Server, errno.Of(err))
	}
	if l.packet == nil {
		l.packet = make([]byte, 0, maxSyslogHeader+maxLineLen)
	}
	l.conn = conn
	l.rawConn = raw
	return nil
}

func (l *Syslog) appendHeader(dst []byte, severity Level) []byte {
	dst = append(dst, '<')
	dst = strconv.AppendInt(dst, int64(l.facility*8+int(severity)-1), 10)
	dst = append(dst, '>')
	dst = time.Now().AppendFormat(dst, "Jan _2 15:04:05 ")
	return append(dst, l.hostAndTag...)
}

// Close releases one reference, and closes the socket when none are left.
func (l *Syslog) Close() error {
	l.set.mu.Lock()
	l.refs--
	last := l.refs == 0
	if last {
		delete(l.set.syslogs, l.opts)
	}
	l.set.mu.Unlock()
	if !last {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil {
		return nil
	}
	err := l.conn.Close()
	l.conn = nil
	return err
}
