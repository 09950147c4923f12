package wire_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/wire"
)

// A FIN that arrives with the last TLS record, or with part of one, triggers no event of its own.
func TestEachSeesFINWithoutCloseNotify(t *testing.T) {
	t.Parallel()
	for cut, want := range map[int]error{0: io.EOF, 3: io.ErrUnexpectedEOF} {
		s, raw := streamPair(t)
		g := &corkedConn{Conn: raw}
		far := startTLSVersion(t, tls.VersionTLS13, s, g)
		g.on = true
		if _, err := io.WriteString(far, "the last"); err != nil {
			t.Fatal(err)
		}
		if _, err := raw.Write(g.out[:len(g.out)-cut]); err != nil {
			t.Fatal(err)
		}
		if err := net.Conn(raw).(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		// Let the poller consume the events before Each begins to wait.
		w, err := wire.NewDisconnectWatcher(host.Host{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		arrived := make(chan struct{})
		if err := w.Watch(&s.Socket, func() { close(arrived) }); err != nil {
			t.Fatal(err)
		}
		<-arrived
		deadline := wire.Now() + int64(5*time.Second)
		if err := s.ReadLoop(func([]byte) error { return nil }, func() int64 { return deadline }); !errors.Is(err, want) {
			t.Errorf("%d bytes missing: %v, want %v", cut, err, want)
		}
	}
}
