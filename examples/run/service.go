package main

import (
	"context"
	"fmt"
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
}

// String returns the service's kind and name.
func (a *service) String() string { return a.kind + " " + a.name }

// services returns the two backend servers followed by the nodes.
func (s *demo) services() (list []*service) {
	for i, name := range []string{"one", "two"} {
		list = append(list, &service{
			kind: "backend", name: name, stopSignal: syscall.SIGTERM,
			run: func() (*process.Process, error) { return s.startApp(i) }, probe: s.appProbe(i), wrapError: func(err error) error { return err },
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
func start(ctx context.Context, services []*service) (err error) {
	for _, a := range services {
		a.Process, err = a.run()
		if err != nil {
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
		}
	}
}

// supervise restarts exited services after restartAfter, until ctx is done.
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
			fmt.Printf("--- %s exited (%v); restarting it in %v\n", a, a.ExitStatus(), restartAfter)
			time.AfterFunc(restartAfter, func() { notify(restart, a) })
		case a := <-restart:
			p, err := a.run()
			if err != nil {
				return err
			}
			a.Process = p
			await(a)
			fmt.Printf("--- %s restarted; to stop it again: kill -9 %d\n", a, a.PID())
		}
	}
}
