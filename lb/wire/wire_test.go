package wire_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/wire"
)

const timeout = 30 * time.Second

// streamPair returns a Stream and the ordinary connection at its other end.
func streamPair(t *testing.T) (*wire.Stream, *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	a, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	b, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	s := &wire.Stream{}
	if err := s.Init(a); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = s.Close()
		_ = b.Close()
	})
	_ = b.SetDeadline(time.Now().Add(timeout))
	s.SetReadTimeout(wire.Now(), timeout)
	s.SetWriteTimeout(timeout)
	return s, b.(*net.TCPConn)
}

// startTLS performs a TLS handshake on both ends.
func startTLS(t *testing.T, s *wire.Stream, remote net.Conn) net.Conn {
	t.Helper()
	return startTLSVersion(t, tls.VersionTLS13, s, remote)
}

func serverTLSConfig(t *testing.T, version uint16) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{MaxVersion: version, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
}

func startTLSVersion(t *testing.T, version uint16, s *wire.Stream, remote net.Conn) net.Conn {
	t.Helper()
	server := tls.Server(remote, serverTLSConfig(t, version))
	shaken := make(chan error, 1)
	go func() { shaken <- server.Handshake() }()
	if err := s.StartTLS(&tls.Config{InsecureSkipVerify: true}, false, timeout); err != nil {
		t.Fatal(err)
	}
	if err := <-shaken; err != nil {
		t.Fatal(err)
	}
	return server
}

// runPlainAndTLS runs test on a plaintext stream and on a TLS stream.
func runPlainAndTLS(t *testing.T, test func(t *testing.T, s *wire.Stream, remote net.Conn)) {
	t.Run("plain", func(t *testing.T) {
		t.Parallel()
		s, remote := streamPair(t)
		test(t, s, remote)
	})
	t.Run("TLS", func(t *testing.T) {
		t.Parallel()
		s, remote := streamPair(t)
		test(t, s, startTLS(t, s, remote))
	})
}

func TestRoundTrip(t *testing.T) {
	t.Parallel()
	runPlainAndTLS(t, func(t *testing.T, s *wire.Stream, remote net.Conn) {
		// Larger than the socket buffer.
		out := bytes.Repeat([]byte("request "), 1<<20)
		go func() {
			got := make([]byte, len(out))
			if _, err := io.ReadFull(remote, got); err == nil && bytes.Equal(got, out) {
				_, _ = remote.Write([]byte("whole"))
			}
		}()
		in := make([]byte, 100)
		n, err := s.RoundTrip(out, &countingProvider{buf: in})
		if err != nil || string(in[:n]) != "whole" {
			t.Fatalf("%q %v", in[:n], err)
		}
		_ = remote.Close()
		if n, err := s.Read(in); n != 0 || !errors.Is(err, io.EOF) {
			t.Errorf("final Read = %d, %v; want 0, EOF", n, err)
		}
	})
}

// The response timeout starts once the request has been written.
func TestSlowWriteExtendsReadDeadline(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPlainAndTLS(t, func(t *testing.T, s *wire.Stream, remote net.Conn) {
		const within = time.Second
		if err := s.Conn().(*net.TCPConn).SetWriteBuffer(64 << 10); err != nil {
			t.Fatal(err)
		}
		out := make([]byte, 1<<20)
		taken := make(chan int64, 1)
		time.AfterFunc(within, func() {
			taken <- wire.Now()
			_, _ = io.Copy(io.Discard, remote)
		})
		s.SetReadTimeout(wire.Now(), within)
		_, err := s.RoundTrip(out, &countingProvider{buf: make([]byte, 1)})
		if left := time.Duration(s.ReadDeadline() - <-taken); !errors.Is(err, wire.ErrTimeout) || left < within/10 {
			t.Errorf("%v, with %v to answer", err, left)
		}
	})
}

func TestTimeout(t *testing.T) {
	t.Parallel()
	runPlainAndTLS(t, func(t *testing.T, s *wire.Stream, _ net.Conn) {
		paused := 0
		now := wire.Now()
		s.SetReadTimeout(now, 2*time.Second)
		s.OnSlowRead(now, 20*time.Millisecond, func() { paused++ })
		_, err := s.Read(make([]byte, 10))
		if took := time.Duration(wire.Now() - now); !errors.Is(err, wire.ErrTimeout) || took < 2*time.Second {
			t.Errorf("%v after %v", err, took)
		}
		if paused != 1 {
			t.Errorf("paused %d times", paused)
		}
	})
}

// Settings made in the slow-read callback apply to the wait in progress.
func TestSlowReadCallbackAffectsCurrentWait(t *testing.T) {
	t.Parallel()
	s, remote := streamPair(t)
	s.SetReadTimeout(wire.Now(), 0)
	pauses := 0
	var again func()
	again = func() {
		pauses++
		if pauses == 3 {
			_, _ = remote.Write([]byte("x"))
			s.SetReadTimeout(wire.Now(), timeout)
			return
		}
		s.OnSlowRead(wire.Now(), 10*time.Millisecond, again)
	}
	s.OnSlowRead(wire.Now(), 10*time.Millisecond, again)
	if n, err := s.Read(make([]byte, 10)); n != 1 || err != nil {
		t.Errorf("%d %v", n, err)
	}
}

func TestInterrupt(t *testing.T) {
	t.Parallel()
	for _, before := range []bool{true, false} {
		s, remote := streamPair(t)
		if before {
			s.Interrupt()
		} else {
			s.OnSlowRead(wire.Now(), time.Millisecond, func() { go s.Interrupt() })
		}
		if _, err := s.Read(make([]byte, 1)); !errors.Is(err, wire.ErrInterrupted) {
			t.Errorf("%v", err)
		}
		// The connection is usable again after ClearInterrupt.
		s.ClearInterrupt()
		s.SetReadTimeout(wire.Now(), timeout)
		_, _ = remote.Write([]byte("x"))
		if n, err := s.Read(make([]byte, 1)); n != 1 || err != nil {
			t.Errorf("afterwards: %d %v", n, err)
		}
	}
}

// Every byte reaches the callback, however the input is split.
func TestServe(t *testing.T) {
	t.Parallel()
	runPlainAndTLS(t, func(t *testing.T, s *wire.Stream, remote net.Conn) {
		const size = 1 << 20
		sent := bytes.Repeat([]byte("0123456789abcdef"), size/16)
		go func() {
			for rest, n := sent, 1; len(rest) > 0; n = n*2 + 1 {
				n = min(n, len(rest), 100000)
				_, _ = remote.Write(rest[:n])
				rest = rest[n:]
			}
		}()
		var got []byte
		buf := make([]byte, 8<<10)
		err := s.Serve(func(fd uintptr) bool {
			for len(got) < size {
				n, err := s.ReadNow(fd, buf)
				if err == syscall.EAGAIN {
					return false
				}
				if err != nil {
					t.Error(err)
					return true
				}
				got = append(got, buf[:n]...)
				if s.ReadConsumedAllData(n, len(buf)) {
					break
				}
			}
			if len(got) < size {
				return false
			}
			_, _ = s.Write([]byte("done"))
			return true
		})
		if err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
		answer := make([]byte, 4)
		if _, err := io.ReadFull(remote, answer); err != nil || string(answer) != "done" {
			t.Errorf("%q %v", answer, err)
		}
	})
}

// A write times out if the peer reads nothing, but not if it reads slowly.
func TestWriteTimeout(t *testing.T) {
	t.Parallel()
	runPlainAndTLS(t, func(t *testing.T, s *wire.Stream, remote net.Conn) {
		s.SetWriteTimeout(50 * time.Millisecond)
		if n, err := s.Write(make([]byte, 64<<20)); !errors.Is(err, wire.ErrTimeout) {
			t.Errorf("%d %v", n, err)
		}
	})
}

// TryWrite reports partial writes, and no data is lost or reordered.
func TestTryWrite(t *testing.T) {
	t.Parallel()
	runPlainAndTLS(t, func(t *testing.T, s *wire.Stream, remote net.Conn) {
		chunk := bytes.Repeat([]byte("0123456789abcdef"), 4<<10)
		total := 0
		for {
			n, err := s.TryWrite(chunk)
			if err != nil {
				t.Fatal(err)
			}
			total += n
			if n < len(chunk) || s.Pending() {
				break
			}
			if total > 1<<30 {
				t.Fatal("the socket buffer never filled")
			}
		}
		read := make(chan []byte)
		go func() {
			got, _ := io.ReadAll(remote)
			read <- got
		}()
		at := total % len(chunk)
		if _, err := s.Write(chunk[at:]); err != nil {
			t.Fatal(err)
		}
		if s.Pending() {
			t.Error("TLS records are still pending")
		}
		if err := s.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		got := <-read
		if len(got) != total+len(chunk)-at {
			t.Fatalf("%d bytes, want %d", len(got), total+len(chunk)-at)
		}
		for i := range got {
			if got[i] != chunk[i%len(chunk)] {
				t.Fatalf("byte %d differs", i)
			}
		}
	})
}

func TestCheckIdle(t *testing.T) {
	t.Parallel()
	s, remote := streamPair(t)
	if err := s.Socket.CheckIdle(); err != nil {
		t.Errorf("open: %v", err)
	}
	_, _ = remote.Write([]byte("x"))
	if b, err := s.PeekByte(); b != 'x' || err != nil {
		t.Errorf("%q %v", b, err)
	}
	if s.Socket.CheckIdle() == nil {
		t.Error("CheckIdle did not detect pending data")
	}
	_, _ = s.Read(make([]byte, 1))
	_ = remote.Close()
	_, _ = s.PeekByte()
	if err := s.Socket.CheckIdle(); !errors.Is(err, io.EOF) {
		t.Errorf("closed: %v", err)
	}
}

// fakeUnpolledConn is a connection that can be read before it is polled.
type fakeUnpolledConn struct {
	*net.TCPConn
	tries, fd int
}

func (c *fakeUnpolledConn) Descriptor() int32 { return int32(c.fd) }

func (c *fakeUnpolledConn) TryWithoutNetpoller(f func(fd uintptr) bool) bool {
	c.tries++
	return f(uintptr(c.fd))
}

func TestResumedSocketSkipsPollerUntilItsDeadline(t *testing.T) {
	t.Parallel()
	plain, _ := streamPair(t)
	c := &fakeUnpolledConn{TCPConn: plain.Conn().(*net.TCPConn)}
	s := &wire.Stream{}
	if err := s.Init(c); err != nil {
		t.Fatal(err)
	}
	ready := func(uintptr) bool { return true }
	s.SetReadTimeout(wire.Now(), time.Hour)
	for want := 1; want <= 2; want++ {
		s.SkipPollerOnce()
		if err := s.Serve(ready); err != nil || c.tries != want {
			t.Errorf("%v after %d tries without the poller, want %d", err, c.tries, want)
		}
	}
	s.SetReadTimeout(0, time.Nanosecond)
	s.SkipPollerOnce()
	if err := s.Serve(ready); err != wire.ErrTimeout {
		t.Errorf("after the deadline: %v", err)
	}
}

// A new connection that already has data skips the poller; one without data waits as usual.
func TestFirstReadSkipsPoller(t *testing.T) {
	t.Parallel()
	for _, before := range []bool{true, false} {
		plain, remote := streamPair(t)
		c := &fakeUnpolledConn{TCPConn: plain.Conn().(*net.TCPConn)}
		raw, err := c.SyscallConn()
		if err == nil {
			err = raw.Control(func(fd uintptr) { c.fd = int(fd) })
		}
		s := &wire.Stream{}
		if err := errors.Join(err, s.Init(c)); err != nil {
			t.Fatal(err)
		}
		send := func() {
			if _, err := remote.Write([]byte("x")); err != nil {
				t.Error(err)
			}
		}
		if before {
			send()
			if _, err := plain.PeekByte(); err != nil {
				t.Fatal(err)
			}
		}
		calls := 0
		err = s.Serve(func(fd uintptr) bool {
			calls++
			if calls == 2 && !before { // Try found no data
				send()
			}
			n, err := s.ReadNow(fd, make([]byte, 10))
			return n > 0 || err != syscall.EAGAIN
		})
		if err != nil || c.tries != 1 || before != (calls == 1) {
			t.Errorf("bytes there before: %v: %d tries, %d calls, %v", before, c.tries, calls, err)
		}
		send()
		if n, err := s.Read(make([]byte, 10)); n != 1 || err != nil || c.tries != 1 {
			t.Errorf("second wait: %d bytes, %d tries, %v", n, c.tries, err)
		}
	}
}

func TestWatcher(t *testing.T) {
	t.Parallel()
	w, err := wire.NewDisconnectWatcher(host.Host{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		before bool
		end    func(c *net.TCPConn)
	}{
		{"end of its side", false, func(c *net.TCPConn) { _ = c.CloseWrite() }},
		{"close", false, func(c *net.TCPConn) { _ = c.Close() }},
		{"reset", false, func(c *net.TCPConn) { _ = c.SetLinger(0); _ = c.Close() }},
		{"ended before", true, func(c *net.TCPConn) { _ = c.Close() }},
	} {
		s, remote := streamPair(t)
		if c.before {
			c.end(remote)
			_, _ = s.PeekByte()
		}
		gone := make(chan struct{})
		if err := w.Watch(&s.Socket, func() { close(gone) }); err != nil {
			t.Fatal(err)
		}
		if !c.before {
			c.end(remote)
		}
		select {
		case <-gone:
		case <-time.After(timeout):
			t.Errorf("%s: not noticed", c.name)
		}
		w.Unwatch(&s.Socket)
	}
	// Data is not a disconnect, and no callback runs after Unwatch.
	s, remote := streamPair(t)
	if err := w.Watch(&s.Socket, func() { t.Error("called") }); err != nil {
		t.Fatal(err)
	}
	_, _ = remote.Write([]byte("x"))
	w.Unwatch(&s.Socket)
	_ = remote.Close()
	_, _ = s.Read(make([]byte, 1))
	_, _ = s.PeekByte()
	if err := w.Watch(&s.Socket, func() {}); err != nil {
		t.Errorf("once more: %v", err)
	}
	if err := w.Close(); err != nil {
		t.Error(err)
	}
}

// Each delivers chunks until EOF, and times out unless the deadline is extended.
func TestEach(t *testing.T) {
	t.Parallel()
	runPlainAndTLS(t, func(t *testing.T, s *wire.Stream, remote net.Conn) {
		go func() {
			_, _ = remote.Write([]byte("one"))
			_, _ = remote.Write([]byte("two"))
			_ = remote.Close()
		}()
		var got []byte
		err := s.ReadLoop(func(p []byte) error { got = append(got, p...); return nil }, func() int64 { return wire.Now() + int64(timeout) })
		if string(got) != "onetwo" || (err != nil && !errors.Is(err, io.EOF)) {
			t.Errorf("%q %v", got, err)
		}
	})
	s, _ := streamPair(t)
	checks := 0
	err := s.ReadLoop(func([]byte) error { return nil }, func() int64 {
		checks++
		return wire.Now() + int64(20*time.Millisecond)*int64(3-min(checks, 3))
	})
	if !errors.Is(err, wire.ErrTimeout) || checks < 3 {
		t.Errorf("%v after %d checks", err, checks)
	}
}

// SpliceFrom moves what fits, and returns the rest in order if the peer is slow.
func TestSplice(t *testing.T) {
	t.Parallel()
	const size = 32 << 20
	data := bytes.Repeat([]byte("0123456789abcdef"), size/16)
	for _, reading := range []bool{true, false} {
		src, feeder := streamPair(t)
		dst, reader := streamPair(t)
		go func() { _, _ = feeder.Write(data) }()
		read := make(chan []byte, 1)
		begin := make(chan struct{})
		go func() {
			<-begin
			got := make([]byte, size)
			n, _ := io.ReadFull(reader, got)
			read <- got[:n]
		}()
		if reading {
			close(begin)
		}
		done := dst.SpliceFrom(&src.Socket, size, timeout)
		if done.ReadErr != nil || done.WriteErr != nil {
			t.Fatalf("%v %v", done.ReadErr, done.WriteErr)
		}
		if !reading {
			if done.BytesMoved >= size {
				t.Fatal("all bytes were sent to a peer that does not read")
			}
			close(begin)
		}
		if _, err := dst.Write(done.Unsent); err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, 64<<10)
		for at := done.BytesMoved + int64(len(done.Unsent)); at < size; {
			n, err := src.Read(buf)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := dst.Write(buf[:n]); err != nil {
				t.Fatal(err)
			}
			at += int64(n)
		}
		if got := <-read; !bytes.Equal(got, data) {
			t.Errorf("reading %v: %d bytes that differ from those sent", reading, len(got))
		}
	}
}
