package wire

import (
	"math"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The functions of this file ignore errors: a Unix socket has none of these options, and needs none.

const (
	keepaliveInterval = 5 * time.Second
	keepaliveProbes   = 6
	maxKeepaliveIdle  = math.MaxInt16 * time.Second // the kernel's limit
)

// RequireAcknowledgments makes the connection fail if the peer acknowledges nothing for timeout, even if no write blocks. While there is
// nothing to send, keepalive probes ask for an acknowledgment. A timeout of 0 does nothing.
func (s *Socket) RequireAcknowledgments(timeout time.Duration) {
	if timeout <= 0 {
		return
	}
	s.Control(func(fd int) {
		_ = setOption(uintptr(fd), syscall.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int32(min(timeout.Milliseconds(), math.MaxInt32)))
		startKeepalive(uintptr(fd), timeout/2)
	})
}

// SendKeepalivesNow makes the kernel send a keepalive probe after each second of silence, until restore is called.
func (s *Socket) SendKeepalivesNow() (restore func()) {
	const maxProbes = 127 // the kernel's limit
	type option struct{ level, name, value int }
	wanted := []option{
		{level: syscall.IPPROTO_TCP, name: syscall.TCP_KEEPIDLE, value: 1},
		{level: syscall.IPPROTO_TCP, name: syscall.TCP_KEEPINTVL, value: 1},
		{level: syscall.IPPROTO_TCP, name: syscall.TCP_KEEPCNT, value: maxProbes},
		{level: syscall.SOL_SOCKET, name: syscall.SO_KEEPALIVE, value: 1},
	}
	exchange := func(options []option) (previous []option) {
		s.Control(func(fd int) {
			for _, o := range options {
				value, _ := syscall.GetsockoptInt(fd, o.level, o.name)
				previous = append(previous, option{level: o.level, name: o.name, value: value})
				_ = syscall.SetsockoptInt(fd, o.level, o.name, o.value)
			}
		})
		return previous
	}
	previous := exchange(wanted)
	return func() { exchange(previous) }
}

// AckSilence returns the time since the peer's last acknowledgment. It is unknown if the connection has ended or is not TCP, and while
// the peer's window is closed, because the kernel then asks only rarely.
func (s *Socket) AckSilence() (d time.Duration, isKnown bool) {
	s.Control(func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, syscall.IPPROTO_TCP, syscall.TCP_INFO)
		if err != nil {
			return
		}
		d = time.Duration(info.Last_ack_recv) * time.Millisecond
		isWindowClosed := info.Notsent_bytes > 0 && info.Snd_wnd == 0
		isKnown = info.State == unix.BPF_TCP_ESTABLISHED && !isWindowClosed
	})
	return d, isKnown
}

// startKeepalive sends probes once the connection has been silent for idle.
func startKeepalive(fd uintptr, idle time.Duration) {
	idle = min(max(idle, time.Second), maxKeepaliveIdle)
	_ = setOption(fd, syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, int32(idle.Seconds()))
	_ = setOption(fd, syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, int32(min(idle, keepaliveInterval).Seconds()))
	_ = setOption(fd, syscall.IPPROTO_TCP, syscall.TCP_KEEPCNT, keepaliveProbes)
	_ = setOption(fd, syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1)
}
