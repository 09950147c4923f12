package main

import (
	"os"
	"os/signal"
	"runtime"
	"syscall"
)

// reapOrphans runs weir as process 1, which must reap the orphans of its container, and returns the exit code.
//
// The kernel makes orphans children of the main thread. That thread is reserved here and waits only for its own
// children, so it never takes the exit status of a process that weir started on another thread.
func reapOrphans(weir func() int) int {
	runtime.LockOSThread()
	ended, code := make(chan os.Signal, 1), make(chan int)
	signal.Notify(ended, syscall.SIGCHLD)
	go func() { code <- weir() }()
	for {
		if pid, _ := syscall.Wait4(-1, nil, syscall.WNOHANG|syscall.WNOTHREAD, nil); pid > 0 {
			continue
		}
		select {
		case <-ended:
		case c := <-code:
			return c
		}
	}
}
