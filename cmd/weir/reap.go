package main

import (
	"os"
	"os/signal"
	"runtime"
	"syscall"
)

// reapOrphans runs weir as PID 1, which must reap its container's orphaned processes, and returns the exit code. The
// kernel reparents orphans to the main thread. That thread is reserved here and waits only for its own children, so it
// never consumes the exit status of a process that weir started on another thread.
func reapOrphans(weir func() int) int {
	runtime.LockOSThread()
	ended := make(chan os.Signal, 1)
	code := make(chan int)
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
