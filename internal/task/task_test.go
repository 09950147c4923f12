package task

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func newTestSupervisor() (*Supervisor, *[]string) {
	var logged []string
	return NewSupervisor(func(message string) { logged = append(logged, message) }), &logged
}

func writeToNilMap() {
	var m map[string]int
	m["key"] = 1 //lint:ignore SA5000 the test needs a runtime error
}

func checkLoggedOrigin(t *testing.T, logged []string) {
	t.Helper()
	const want = `panic in background task "job": assignment to entry in nil map; stack: task.writeToNilMap (task_test.go:`
	if len(logged) != 1 || !strings.HasPrefix(logged[0], want) {
		t.Errorf("logged %q, want one message that starts with %q", logged, want)
	}
}

func TestRecoverLogsWherePanicBegan(t *testing.T) {
	s, logged := newTestSupervisor()
	func() {
		defer s.Recover("job")
		writeToNilMap()
	}()
	checkLoggedOrigin(t, *logged)
}

func TestRunReturnsPanicAsErrorWithoutItsValue(t *testing.T) {
	s, _ := newTestSupervisor()
	if err := s.Run("job", func() error { return io.EOF }); err != io.EOF || len(s.Failures()) > 0 {
		t.Errorf("an ordinary error gave %v and failures %v", err, s.Failures())
	}
	err := s.Run("job", func() error { panic("secret") })
	if _, ok := errors.AsType[*PanicError](err); !ok || strings.Contains(err.Error(), "secret") {
		t.Errorf("a panic gave %v", err)
	}
}

func TestLoopRestartsWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, logged := newTestSupervisor()
		var delays []time.Duration
		lastPanic := time.Now()
		s.Loop(nil, "job", func() {
			delays = append(delays, time.Since(lastPanic))
			switch len(delays) {
			case 12:
				time.Sleep(time.Hour) // a simulated period of normal work
			case 13:
				return
			}
			lastPanic = time.Now()
			panic("bug")
		})
		want := []time.Duration{0, 100, 200, 400, 800, 1600, 3200, 6400, 12800, 25600, 30000, 30000, 100}
		for i := range want {
			want[i] *= time.Millisecond
		}
		if !slices.Equal(delays, want) {
			t.Errorf("delays %v, want %v", delays, want)
		}
		if len(*logged) != 6 {
			t.Errorf("%d of 12 panics were logged, want the 6 that are at least 10 s apart", len(*logged))
		}
	})
}

func TestLoopStopsDuringBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTestSupervisor()
		stop := make(chan struct{})
		s.Loop(stop, "job", func() {
			close(stop)
			panic("bug")
		})
		if got := s.Failures(); len(got) != 1 || got[0].Panics != 1 {
			t.Errorf("failures %v, want one panic", got)
		}
	})
}

func TestFailuresExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTestSupervisor()
		fail := func() { _ = s.Run("job", func() error { panic("bug") }) }
		first := time.Now()
		fail()
		time.Sleep(failureTTL - time.Second) // simulated
		fail()
		if got := s.Failures(); len(got) != 1 || got[0].Panics != 2 || !got[0].First.Equal(first) {
			t.Errorf("failures %v, want two panics since %v", got, first)
		}
		time.Sleep(failureTTL) // simulated
		if got := s.Failures(); len(got) > 0 {
			t.Errorf("failures %v remain", got)
		}
		fail()
		if got := s.Failures(); len(got) != 1 || got[0].Panics != 1 {
			t.Errorf("failures %v, want a new count", got)
		}
	})
}

func TestGroupPanicsInWaitAfterAllPartsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, logged := newTestSupervisor()
		otherPartDone := false
		err := s.Run("job", func() error {
			var parts Group
			parts.Go(writeToNilMap)
			parts.Go(func() {
				time.Sleep(time.Second) // simulated
				otherPartDone = true
			})
			parts.Wait()
			return nil
		})
		if err == nil || !otherPartDone {
			t.Errorf("error %v, other part done: %v", err, otherPartDone)
		}
		checkLoggedOrigin(t, *logged)
	})
}

func TestNilSupervisorDoesNotRecover(t *testing.T) {
	var s *Supervisor
	for name, call := range map[string]func(){
		"Recover": func() { defer s.Recover("job"); panic("bug") },
		"Run":     func() { _ = s.Run("job", func() error { panic("bug") }) },
		"Loop":    func() { s.Loop(nil, "job", func() { panic("bug") }) },
	} {
		func() {
			defer func() {
				if recover() != "bug" {
					t.Errorf("%s hid the panic", name)
				}
			}()
			call()
		}()
	}
}
