package replica

import (
	"errors"
	"io"
	"net"
	"testing"
)

// TestQueue checks that a connection waits for the next listener, and is closed once no process can accept it.
func TestQueue(t *testing.T) {
	t.Parallel()
	q, err := newQueue()
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	dial := func() net.Conn {
		t.Helper()
		conn, err := q.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	first := q.Listen()
	first.Close()
	if _, err := io.WriteString(dial(), "x"); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a closed listener: %v", err)
	}
	accepted, err := q.Listen().Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	if b, err := io.ReadAll(io.LimitReader(accepted, 1)); string(b) != "x" {
		t.Errorf("the next listener read %q, %v", b, err)
	}

	waiting := dial()
	q.CloseAccept()
	if _, err := waiting.Read(make([]byte, 1)); err == nil {
		t.Error("a waiting connection did not end")
	}
	if _, err := q.Dial(t.Context()); !errors.Is(err, errNoListener) {
		t.Errorf("dialing without a listener: %v", err)
	}
}
