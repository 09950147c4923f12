package upgrade

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// newConnPair returns both ends of a conn in this process.
func newConnPair(t *testing.T) (a, b *handoverConn) {
	t.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, end := range []**handoverConn{&a, &b} {
		*end, err = openConn(os.NewFile(uintptr(fds[i]), "line"))
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

// TestMessages checks that messages arrive complete, in order and with their files, followed by EOF.
func TestMessages(t *testing.T) {
	t.Parallel()
	a, b := newConnPair(t)
	long := bytes.Repeat([]byte("state"), maxBodySize/2)
	const count = maxFilesPerMessage + 3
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
		_, err := (messageWriter{a, msgBalancerState}).Write(long)
		sent <- errors.Join(a.sendHello("1.0"), a.sendFiles(msgSockets, files), err, a.send(msgStartAccepting, nil), a.Close())
	}()
	got := map[messageKind][]byte{}
	descriptors := 0
	for {
		m, err := b.receive()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		got[m.kind] = append(got[m.kind], m.body...)
		descriptors += len(m.fds)
		for _, fd := range m.fds {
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
	_, ended := got[msgStartAccepting]
	if !bytes.Equal(got[msgBalancerState], long) ||
		!strings.Contains(string(got[msgHello]), `"version":"1.0"`) || descriptors != count || !ended {
		t.Errorf("%d bytes of state, %s, %d files, %v", len(got[msgBalancerState]), got[msgHello], descriptors, ended)
	}
}

// TestTooLarge checks that an oversized message is not sent, and that receiving an oversized length is an error.
func TestTooLarge(t *testing.T) {
	t.Parallel()
	a, b := newConnPair(t)
	if err := a.send(msgBalancerState, make([]byte, maxBodySize+1)); err == nil {
		t.Error("send accepted an oversized body")
	}
	if _, err := a.Write([]byte{byte(msgBalancerState), 0, 0, 0, 0xff, 0xff, 0xff, 0xff}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.receive(); err == nil {
		t.Error("receive accepted an oversized length")
	}
}

// TestKilledPeerIsEOF checks that a killed peer yields io.EOF, even with partial or unread messages.
func TestKilledPeerIsEOF(t *testing.T) {
	t.Parallel()
	for name, last := range map[string]func(killed, other *handoverConn) error{
		"silent": func(_, _ *handoverConn) error { return nil },
		"within a header": func(killed, _ *handoverConn) error {
			_, err := killed.Write([]byte{byte(msgStartAccepting)})
			return err
		},
		"within a body": func(killed, _ *handoverConn) error {
			_, err := killed.Write([]byte{byte(msgBalancerState), 0, 0, 0, 9, 0, 0, 0, 1})
			return err
		},
		"with unread messages": func(_, other *handoverConn) error { return other.send(msgReadyToAccept, nil) },
	} {
		killed, other := newConnPair(t)
		if err := errors.Join(last(killed, other), killed.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := other.receive(); err != io.EOF {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestWriteTimeout checks that sending to a peer that does not read times out.
func TestWriteTimeout(t *testing.T) {
	t.Parallel()
	a, _ := newConnPair(t)
	sent := make(chan error, 1)
	go func() {
		_, err := (messageWriter{a, msgBalancerState}).Write(make([]byte, 16*maxBodySize)) // more than the socket buffer holds
		sent <- err
	}()
	if err := a.setWriteTimeout(time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if err := <-sent; !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("blocked send: got %v, want a timeout", err)
	}
	if err := a.send(msgCommitUpgrade, nil); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("next send: got %v, want a timeout", err)
	}
}

// TestWireFormat pins what processes of different versions exchange.
func TestWireFormat(t *testing.T) {
	t.Parallel()
	for i, k := range []messageKind{
		msgHello, msgRequestHandover, msgSockets, msgHandoverDone, msgReadyToAccept, msgBalancerState, msgStartAccepting, msgServing, msgCommitUpgrade,
		msgReopenLogs, msgRollback, msgStartupFailed, msgActivatedSockets, msgNodeWasDraining,
		msgRuntimeChanges, msgReplicaConnQueue, msgReloaded, msgDrainChanged, msgStatsAndEventHistory,
		msgLookupResults, msgAPISockets, msgAuditLog, msgVirtualIPs, msgBGPSession,
	} {
		if int(k) != i+1 {
			t.Errorf("kind %d now has number %d", i+1, k)
		}
	}
	a, b := newConnPair(t)
	if err := errors.Join(a.sendHello("1.0"), a.Close()); err != nil {
		t.Fatal(err)
	}
	body := fmt.Sprintf(`{"line":2,"version":"1.0","pid":%d,"steers":true}`, os.Getpid())
	want := string([]byte{1, 0, 0, 0, byte(len(body)), 0, 0, 0}) + body
	if got, err := io.ReadAll(b); string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestOldProcessBeforeLastReleaseIsRefused(t *testing.T) {
	t.Parallel()
	for version, wantRefusal := range map[string]bool{"0.1.0": true, "0.2.0": true, "0.3.0": false, "0.5.0": false} {
		a, b := newConnPair(t)
		if err := a.sendHello(version); err != nil {
			t.Fatal(err)
		}
		err := (&OldProcess{conn: b}).AwaitGreeting()
		if (err != nil) != wantRefusal || (wantRefusal && !strings.Contains(err.Error(), "stop all nodes, install")) {
			t.Errorf("%s: %v", version, err)
		}
	}
}

func TestFeatureStatesAreCollectedByKind(t *testing.T) {
	t.Parallel()
	a, b := newConnPair(t)
	for i, k := range []messageKind{msgStatsAndEventHistory, msgAuditLog, 999, 1000, 1000, 1001, msgHandoverDone} {
		if err := a.send(k, []byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
	}
	in, err := (&OldProcess{conn: b}).AcquireResources()
	const want = "map[19:[0] 22:[1] 1000:[3 4] 1001:[5]]"
	if got := fmt.Sprint(in.FeatureStates); got != want || err != nil {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
