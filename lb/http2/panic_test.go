package http2

import (
	"testing"
	"testing/synctest"

	"github.com/weir-lb/weir/internal/task"
)

// brokenServerTransport panics in TryWrite, or else accepts nothing there and panics in Write.
type brokenServerTransport struct {
	ServerTransport
	inTryWrite bool
}

func (b brokenServerTransport) TryWrite([]byte) (int, error) {
	if b.inTryWrite {
		panic("bug")
	}
	return 0, nil
}

func (brokenServerTransport) Write([]byte) error { panic("bug") }

// brokenHandler panics in Release.
type brokenHandler struct{ Handler }

func (h brokenHandler) Release(s *ServerStream) {
	h.Handler.Release(s)
	panic("bug")
}

// After a panic, the connection can be closed: no lock stays held, and no stream or task is left waiting.
func TestPanicEndsServerConn(t *testing.T) {
	t.Parallel()
	for name, sabotage := range map[string]func(r *serverTester){
		"frame reader":       func(r *serverTester) { r.c.streams[0].onClose = []func(){func() { panic("bug") }}; r.send("R1 8") },
		"non-blocking write": func(r *serverTester) { r.c.transport = brokenServerTransport{r, true} },
		"blocking write":     func(r *serverTester) { r.c.transport = brokenServerTransport{r, false} },
		"stream cleanup":     func(r *serverTester) { r.c.handler = brokenHandler{r} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newServerTester(t, echo)
				tasks := task.NewSupervisor(func(string) {})
				r.c.workers.Tasks = tasks
				r.start()
				r.send("H1 post; H3 post")
				synctest.Wait()
				sabotage(r)
				r.send("D3e text")
				synctest.Wait()
				if state := r.c.State(); !state.CanClose || state.IsServingOrWriting || len(tasks.Failures()) != 1 {
					t.Errorf("state %+v, failures %+v", state, tasks.Failures())
				}
			})
		})
	}
}

// brokenClientTransport is like brokenServerTransport.
type brokenClientTransport struct {
	*memTransport
	inTryWrite bool
}

func (b brokenClientTransport) TryWrite(p []byte) (int, error) {
	return brokenServerTransport{inTryWrite: b.inTryWrite}.TryWrite(p)
}

func (brokenClientTransport) Write([]byte) (int, error) { panic("bug") }

func TestPanicInWriteShutsDownClient(t *testing.T) {
	t.Parallel()
	for _, inTryWrite := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeServer(t, "")
			f.c.transport = brokenClientTransport{f.m, inTryWrite}
			f.c.tasks = task.NewSupervisor(func(string) {})
			s := f.get()
			synctest.Wait()
			if !f.m.isDown() {
				t.Errorf("panic in TryWrite %v: the connection is still open", inTryWrite)
			}
			s.Close()
		})
	}
}
