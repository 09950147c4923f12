package line

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// newLinePair returns both ends of a Line in this process.
func newLinePair(t *testing.T) (a, b *Line) {
	t.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, end := range []**Line{&a, &b} {
		if *end, err = Open(os.NewFile(uintptr(fds[i]), "line")); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

// TestMessages checks that messages arrive complete, in order and with their files, followed by EOF.
func TestMessages(t *testing.T) {
	t.Parallel()
	a, b := newLinePair(t)
	long := bytes.Repeat([]byte("state"), maxBody/2)
	const count = maxFiles + 3
	var files []*os.File
	dir := t.TempDir()
	for range count {
		f, err := os.Create(filepath.Join(dir, "file"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		files = append(files, f)
	}
	sent := make(chan error, 1)
	go func() {
		_, err := a.Writer(State).Write(long)
		sent <- errors.Join(a.SendJSON(Hello, Greeting{Line: Version, PID: 7}), a.SendFiles(Sockets, files), err, a.Send(Proceed, nil), a.Close())
	}()
	got := map[Kind][]byte{}
	descriptors := 0
	for {
		m, err := b.Receive()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		got[m.Kind] = append(got[m.Kind], m.Body...)
		descriptors += len(m.Files)
		for _, fd := range m.Files {
			f := os.NewFile(uintptr(fd), "file")
			if _, err := f.WriteString("x"); err != nil {
				t.Error(err)
			}
			f.Close()
		}
	}
	if err := <-sent; err != nil {
		t.Error(err)
	}
	if _, ended := got[Proceed]; !bytes.Equal(got[State], long) || !strings.Contains(string(got[Hello]), `"pid":7`) || descriptors != count || !ended {
		t.Errorf("%d bytes of state, %s, %d files, %v", len(got[State]), got[Hello], descriptors, ended)
	}
}

// TestTooLarge checks that an oversized message is not sent, and that receiving an oversized length is an error.
func TestTooLarge(t *testing.T) {
	t.Parallel()
	a, b := newLinePair(t)
	if err := a.Send(State, make([]byte, maxBody+1)); err == nil {
		t.Error("it was sent")
	}
	if _, err := a.conn.Write([]byte{byte(State), 0, 0, 0, 0xff, 0xff, 0xff, 0xff}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Receive(); err == nil {
		t.Error("it was taken")
	}
}

// TestKilledPeerIsEOF checks that a killed peer yields io.EOF, even with partial or unread messages.
func TestKilledPeerIsEOF(t *testing.T) {
	t.Parallel()
	for name, last := range map[string]func(killed, other *Line) error{
		"silent":        func(_, _ *Line) error { return nil },
		"within a head": func(killed, _ *Line) error { _, err := killed.conn.Write([]byte{byte(Proceed)}); return err },
		"within a body": func(killed, _ *Line) error {
			_, err := killed.conn.Write([]byte{byte(State), 0, 0, 0, 9, 0, 0, 0, 1})
			return err
		},
		"with unheard words": func(_, other *Line) error { return other.Send(Ready, nil) },
	} {
		killed, other := newLinePair(t)
		if err := errors.Join(last(killed, other), killed.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := other.Receive(); err != io.EOF {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestWriteTimeout checks that sending to a peer that does not read times out.
func TestWriteTimeout(t *testing.T) {
	t.Parallel()
	a, _ := newLinePair(t)
	said := make(chan error, 1)
	go func() {
		_, err := a.Writer(State).Write(make([]byte, 16*maxBody)) // more than the socket buffer holds
		said <- err
	}()
	if err := a.SetWriteTimeout(time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if err := <-said; !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the end of a long speech: %v", err)
	}
	if err := a.Send(Commit, nil); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the next word: %v", err)
	}
}
