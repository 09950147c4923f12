package wire

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"os"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// usePipes makes the pool create pipes with open until the test ends. The test must not run in parallel.
func usePipes(t *testing.T, open func() any) {
	use := func(open func() any) {
		pipePool.New = open
		runtime.GC()
		runtime.GC() // two collections empty the pool
	}
	before := pipePool.New
	t.Cleanup(func() { use(before) })
	use(open)
}

// A slow reader gets every byte even with small pipes (over the per-user quota, see pipe(7)) or none (out of
// descriptors).
func TestFlowWithoutLargePipes(t *testing.T) {
	for name, open := range map[string]func() any{
		"none": func() any { return (*splicePipe)(nil) },
		"small": func() any {
			p := openPipe()
			if _, err := unix.FcntlInt(uintptr(p.readFD), syscall.F_SETPIPE_SZ, 4096); err != nil {
				t.Error(err)
			}
			return p
		},
	} {
		t.Run(name, func(t *testing.T) {
			usePipes(t, open)
			from, sender := socketPair(t)
			to, reader := socketPair(t)
			if err := syscall.SetsockoptInt(to, syscall.SOL_SOCKET, syscall.SO_SNDBUF, 1); err != nil {
				t.Fatal(err)
			}
			sent := make([]byte, 100<<10)
			rand.Read(sent)
			if _, err := sender.Write(sent); err != nil {
				t.Fatal(err)
			}
			sender.Close()
			f := relayDirection{srcFD: int32(from), dstFD: int32(to), sawHangup: true}
			buf := make([]byte, relayChunkSize)
			var got []byte
			for !f.reachedEOF {
				if _, err := f.transfer(buf); err != nil {
					t.Fatal(err)
				}
				for int64(len(got)) < f.bytesTransferred {
					n, err := reader.Read(buf)
					if err != nil {
						t.Fatal(err)
					}
					got = append(got, buf[:n]...)
				}
			}
			if !bytes.Equal(got, sent) {
				t.Errorf("received %d bytes that differ from the %d sent", len(got), len(sent))
			}
		})
	}
}

// The server's last data reaches a client that is still sending, although closing its connection causes a RST.
func TestLastBytesBeforeReset(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	must(err)
	defer client.Close()
	accepted, err := l.Accept()
	must(err)
	var s Socket
	must(s.Init(accepted))
	to := s.fd
	_, err = io.WriteString(client, "unread")
	must(err)
	_, err = s.PeekByte()
	must(err)

	from, server := socketPair(t)
	_, err = io.WriteString(server, "last")
	must(err)
	must(server.Close())
	_, err = (&relayDirection{srcFD: int32(from), dstFD: to, sawHangup: true}).transfer(make([]byte, relayChunkSize))
	must(err)
	must(s.Close())
	if got, err := io.ReadAll(client); string(got) != "last" {
		t.Errorf("%q, %v", got, err)
	}
}

// socketPair returns two connected sockets: a non-blocking descriptor and its peer.
func socketPair(t *testing.T) (int, net.Conn) {
	t.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	file := os.NewFile(uintptr(fds[1]), "peer")
	peer, err := net.FileConn(file)
	if err != nil {
		t.Fatal(err)
	}
	_ = file.Close() // peer has its own descriptor
	t.Cleanup(func() {
		_ = syscall.Close(fds[0])
		_ = peer.Close()
	})
	return fds[0], peer
}
