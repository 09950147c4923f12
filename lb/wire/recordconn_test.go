package wire

import (
	"net"
	"testing"
	"time"
)

func TestWaitingTLSReadHoldsNoBuffer(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	var s Socket
	if err := s.Init(conn); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	records := newRecordConn(&s)
	s.SetReadTimeout(Now(), time.Minute)
	s.OnSlowRead(Now(), 0, func() {
		if records.inBuf != nil {
			t.Error("the read waits with a buffer")
		}
		s.Interrupt()
	})
	if _, err := records.Read(make([]byte, 1)); err != ErrInterrupted || records.inBuf != nil {
		t.Errorf("Read = %v; buffer kept: %t", err, records.inBuf != nil)
	}
}
