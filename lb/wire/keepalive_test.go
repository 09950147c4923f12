package wire_test

import (
	"syscall"
	"testing"
)

func TestSendKeepalivesNowRestoresOptions(t *testing.T) {
	t.Parallel()
	s, _ := streamPair(t)
	options := func() (values [3]int) {
		s.Control(func(fd int) {
			values[0], _ = syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_KEEPALIVE)
			values[1], _ = syscall.GetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE)
			values[2], _ = syscall.GetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL)
		})
		return values
	}
	before := options()
	restore := s.SendKeepalivesNow()
	if got := options(); got != [3]int{1, 1, 1} {
		t.Errorf("the options are %v", got)
	}
	restore()
	if got := options(); got != before {
		t.Errorf("the options are %v afterwards, want %v", got, before)
	}
}
