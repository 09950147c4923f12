package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/testing/process"
)

// service is a backend server or a weir node. It is restarted when it exits, so that users can try failover.
type service struct {
	*process.Process
	kind, name string
	run        func() (*process.Process, error)
	probe      func() error
	wrapError  func(error) error // adds details to a failed probe
	stopSignal syscall.Signal
	pidFile    string // for restart-backend; the file is empty while the backend is stopped
}

func (a *service) launch() (err error) {
	a.Process, err = a.run()
	if err != nil || a.pidFile == "" {
		return err
	}
	return os.WriteFile(a.pidFile, fmt.Appendln(nil, a.PID()), 0o644)
}

func (a *service) clearPIDFile() {
	_ = os.Truncate(a.pidFile, 0) // a node has none
}

// String returns the service's kind and name.
func (a *service) String() string { return a.kind + " " + a.name }

// services returns the backend servers followed by the nodes.
func (s *demo) services() (list []*service) {
	for i, name := range backendNames {
		list = append(list, &service{
			kind: "backend", name: name, stopSignal: syscall.SIGTERM,
			pidFile: filepath.Join(s.dir, fmt.Sprintf("backend-%d.pid", s.appPorts[i])),
			run:     func() (*process.Process, error) { return s.startApp(i) }, probe: s.appProbe(i), wrapError: func(err error) error { return err },
		})
	}
	for _, n := range s.nodes {
		list = append(list, &service{
			kind: "node", name: n.name, stopSignal: syscall.SIGQUIT,
			run: n.start, probe: n.checkHealthy, wrapError: n.withErrorLog,
		})
	}
	return list
}

// start starts the services concurrently and waits until all are ready.
func start(ctx context.Context, services []*service) error {
	for _, a := range services {
		if err := a.launch(); err != nil {
			return err
		}
	}
	for _, a := range services {
		if err := a.AwaitReady(ctx, startTimeout, a.probe); err != nil {
			return a.wrapError(err)
		}
	}
	return nil
}

// stop stops the running services, nodes first.
func stop(services []*service) {
	for i := len(services) - 1; i >= 0; i-- {
		if services[i].Process != nil {
			services[i].Signal(services[i].stopSignal)
		}
	}
	for _, a := range services {
		if a.Process != nil {
			a.Stop(a.stopSignal, stopTimeout)
			a.clearPIDFile()
		}
	}
}

// supervise restarts exited services after restartAfter, until ctx is done. A backend that has shut down gracefully restarts at once.
func supervise(ctx context.Context, services []*service, restartAfter time.Duration) error {
	exited := make(chan *service)
	restart := make(chan *service)
	notify := func(c chan *service, a *service) {
		select {
		case c <- a:
		case <-ctx.Done():
		}
	}
	await := func(a *service) {
		done := a.Done()
		go func() {
			<-done
			notify(exited, a)
		}()
	}
	for _, a := range services {
		await(a)
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case a := <-exited:
			a.clearPIDFile()
			delay := restartAfter
			if a.kind == "backend" && a.ExitStatus() == "exit status 0" {
				delay = 0
			} else {
				fmt.Printf("--- %s exited (%v); restarting it in %v\n", a, a.ExitStatus(), delay)
			}
			time.AfterFunc(delay, func() { notify(restart, a) })
		case a := <-restart:
			if err := a.launch(); err != nil {
				return err
			}
			await(a)
			fmt.Printf("--- %s restarted; to stop it again: kill -9 %d\n", a, a.PID())
		}
	}
}
