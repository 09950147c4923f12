package listen

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// fakeListener is a descriptor whose accept returns scripted results and then blocks until closed.
type fakeListener struct {
	boundSocket
	script chan error
	closed chan struct{}
	calls  int
}

func (l *fakeListener) accept(int) ([]*Conn, error) {
	l.calls++
	select {
	case err := <-l.script:
		if err != nil {
			return nil, os.NewSyscallError("accept4", err)
		}
		return []*Conn{{}}, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *fakeListener) Close() error { close(l.closed); return nil }

// run starts an acceptor on the script. By default no idle connections can be shed.
func (l *fakeListener) run(a *acceptor) *listenFD {
	a.socket = &Socket{name: "0.0.0.0:80"}
	a.accept = l.accept
	a.failure = &acceptFailure{}
	a.fdHeadroom.reaper = &fdReaper{}
	if a.fdHeadroom.shedIdle == nil {
		a.fdHeadroom.shedIdle = func() bool { return false }
	}
	lane := &listenFD{ln: l}
	lane.run(nil, a.run)
	return lane
}

func TestAcceptSurvivesDescriptorExhaustion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &fakeListener{script: make(chan error, 10), closed: make(chan struct{})}
		for _, err := range []error{nil, syscall.EMFILE, syscall.EMFILE, syscall.EMFILE, nil, syscall.EMFILE, syscall.ENFILE, nil} {
			l.script <- err
		}
		var conns int
		var reports []string
		start := time.Now()
		lane := l.run(&acceptor{handleConn: func(*Conn, *Socket) { conns++ }, reportError: func(err error) { reports = append(reports, err.Error()) }})
		<-time.After(10 * time.Second) // synctest's fake time
		synctest.Wait()
		if conns != 3 {
			t.Errorf("%d connections, want 3", conns)
		}
		want := `accept4() on 0.0.0.0:80 failed (24: Too many open files)
accept4() on 0.0.0.0:80 failed (24: Too many open files)
accept4() on 0.0.0.0:80 failed (23: Too many open files in system)`
		if got := strings.Join(reports, "\n"); got != want {
			t.Errorf("reports:\n%s\nwant:\n%s", got, want)
		}
		if err := lane.close(); err != nil || l.calls != 9 {
			t.Errorf("%d calls of accept after %v, %v, want 9", l.calls, time.Since(start), err)
		}
	})
}

func TestCloseEndsBackoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &fakeListener{script: make(chan error, 1), closed: make(chan struct{})}
		l.script <- syscall.EMFILE
		lane := l.run(&acceptor{reportError: func(error) {}})
		synctest.Wait()
		start := time.Now()
		if err := lane.close(); err != nil || time.Since(start) > 0 {
			t.Errorf("closing took %v, %v", time.Since(start), err)
		}
	})
}
