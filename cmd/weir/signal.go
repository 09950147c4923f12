package main

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/weir-lb/weir/node"
)

// signalQueueSize is how many signals can wait while a command runs. The runtime drops any more.
const signalQueueSize = 16

// commandsFromSignals translates the signals of this process into commands for the node. Until started is closed the node
// reads no commands, so a stop or quit signal exits immediately: startup may be blocked on DNS. After that, commands
// wait for the node, so that it removes its pid file. Only a daemon handles SIGWINCH, because in the foreground the
// terminal sends it on resize.
func commandsFromSignals(daemon, drainsOnSIGTERM bool, started <-chan struct{}, beforeExit func()) <-chan node.Command {
	// Keep running if the reader of stderr goes away.
	discardSignals(syscall.SIGPIPE)
	signals := make(chan os.Signal, signalQueueSize)
	handled := []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2}
	if daemon {
		handled = append(handled, syscall.SIGWINCH)
	}
	signal.Notify(signals, handled...)
	list := make(chan node.Command)
	go func() {
		for s := range signals {
			sig, ok := s.(syscall.Signal)
			if !ok {
				continue
			}
			if sig == syscall.SIGTERM && drainsOnSIGTERM {
				sig = syscall.SIGQUIT
			}
			o := commandForSignal(sig)
			select {
			case <-started:
			default:
				if o.Kind == node.Stop || o.Kind == node.Quit {
					beforeExit()
					os.Exit(1)
				}
			}
			list <- o
		}
	}()
	return list
}

// discardSignals makes signals have no effect on this process. Unlike with signal.Ignore, child processes keep the
// default handling.
func discardSignals(signals ...os.Signal) { signal.Notify(make(chan os.Signal, 1), signals...) }

// commandForSignal maps a signal to a command as nginx does.
func commandForSignal(sig syscall.Signal) node.Command {
	o := node.Command{Kind: node.Stop}
	name := "SIGTERM"
	switch sig {
	case syscall.SIGINT:
		name = "SIGINT"
	case syscall.SIGQUIT:
		name = "SIGQUIT"
		o.Kind = node.Quit
	case syscall.SIGHUP:
		name = "SIGHUP"
		o.Kind = node.Reload
	case syscall.SIGUSR1:
		name = "SIGUSR1"
		o.Kind = node.ReopenLogs
	case syscall.SIGUSR2:
		name = "SIGUSR2"
		o.Kind = node.Upgrade
	case syscall.SIGWINCH:
		name = "SIGWINCH"
		o.Kind = node.StopAccepting
	}
	o.Cause = fmt.Sprintf("signal %d (%s) received", int(sig), name)
	return o
}
