package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/line"
)

// elder is the process that this one succeeds, as this one sees it; upgrade.go is the other side. If it ends on the way, this one goes on as after an
// ordinary start.
type elder struct {
	line     *line.Line
	greeting line.Greeting
	said     chan line.Message // closed when the line breaks; from meet on
	drained  bool              // it has sent clients elsewhere, as this one is to
	gone     bool              // it has left everything to this process, or has ended
	// Who waits for its having left everything to this one, by their order.
	dismissed []chan<- error
	queue     *line.Queue    // nil: it is a version without replication
	state     *io.PipeWriter // to who learns what it knows; nil: nobody does
}

// greet begins to speak to the process that this one is to succeed; nil: it succeeds nobody.
func (n *Node) greet() error {
	if n.opts.Predecessor == nil {
		return nil
	}
	l, err := line.Open(n.opts.Predecessor)
	if err != nil {
		return fmt.Errorf("no process to succeed: %w", err)
	}
	n.elder = &elder{line: l}
	n.onStop("closing the line to the process of before", l.Close)
	return l.SendJSON(line.Hello, line.Greeting{Line: line.Version, Version: n.opts.Version, PID: os.Getpid()})
}

// await takes what the process of before says until it says last.
func (e *elder) await(last line.Kind, take func(*line.Message) error) error {
	for {
		m, err := e.line.Receive()
		if err == io.EOF {
			e.gone = true
			return nil
		}
		if err == nil && m.Kind == line.Hello {
			err = json.Unmarshal(m.Body, &e.greeting)
		}
		if err == nil {
			err = take(&m)
		}
		m.Discard()
		if err != nil || m.Kind == last {
			return err
		}
	}
}

// relieve has the process of before leave what only one process can have, and takes its listening sockets.
func (n *Node) relieve() error {
	e := n.elder
	if e == nil {
		return nil
	}
	if err := e.line.Send(line.GiveWay, nil); err != nil {
		e.gone = true
		return nil
	}
	var agreed bytes.Buffer
	defer func() {
		if agreed.Len() == 0 || n.cfg.Data != "" { // a data directory has a log of its own
			return
		}
		var err error
		if n.image, err = consensus.ReadSnapshot(&agreed); err != nil {
			n.journal.logf(errorlog.Alert, "changes that were made while weir ran are lost: %s", err)
		}
	}()
	return e.await(line.Given, func(m *line.Message) error {
		switch m.Kind {
		case line.Agreed:
			agreed.Write(m.Body)
			return nil
		case line.Replicas:
			var err error
			e.queue, err = line.OpenQueue(m.Files)
			m.Files = nil
			return err
		case line.Sockets:
			n.opts.Sockets.Own = append(n.opts.Sockets.Own, m.Files...)
		case line.Lent:
			n.opts.Sockets.Lent = append(n.opts.Sockets.Lent, m.Files...)
		default:
			return nil
		}
		m.Files = nil
		return nil
	})
}

// inherit gives the balancer the listening sockets that this process has got.
func (n *Node) inherit() error {
	b, ok := n.balancer.(successors)
	if !ok {
		return nil
	}
	if n.elder != nil {
		b.Succeed()
	}
	return errors.Join(b.Inherit(n.opts.Sockets.Own, false), b.Inherit(n.opts.Sockets.Lent, true))
}

// succeed takes the clients: everything that can fail has been done.
func (n *Node) succeed() error {
	e := n.elder
	if e == nil {
		return nil
	}
	if why := n.cluster.knock(); why != "" {
		return errors.New(why)
	}
	if !e.gone && e.line.Send(line.Ready, nil) == nil {
		if err := n.takeOver(); err != nil {
			return err
		}
	}
	if e.queue != nil {
		n.replication().SetQueue(e.queue)
		if e.gone {
			n.replication().Serve(0)
		} else {
			n.replication().Serve(e.greeting.PID)
		}
	}
	b := n.balancer.(successors)
	if n.cluster != nil && n.cluster.resources.conf != nil {
		n.cluster.openPorts()
	} else if err := b.Listen(); err != nil {
		return err
	}
	if e.drained {
		b.Part(true)
		n.cluster.setDraining(true)
	}
	return nil
}

// takeOver learns what the process of before knew of servers and clients, when it accepts no more. What that one learns later comes the same way, see
// serving.
func (n *Node) takeOver() error {
	r, w := io.Pipe()
	n.elder.state = w
	taken := make(chan struct{})
	go func() {
		known := sync.OnceFunc(func() { close(taken) })
		for {
			err := n.balancer.(successors).TakeOver(r)
			if err != nil && !errors.Is(err, io.EOF) {
				n.journal.logf(errorlog.Alert, "some of what the process of before knew of servers and clients is lost: %s", err)
			}
			known()
			if err != nil {
				_, _ = io.Copy(io.Discard, r) // which cannot be understood any more
				return
			}
		}
	}()
	err := n.elder.await(line.Go, n.elder.learn)
	if n.elder.gone || err != nil {
		_ = w.Close() // never fails
	}
	<-taken
	return err
}

// learn passes on what a message says of servers and clients.
func (e *elder) learn(m *line.Message) error {
	e.drained = e.drained || m.Kind == line.Drained
	if m.Kind != line.State || e.state == nil {
		return nil
	}
	_, err := e.state.Write(m.Body)
	return err
}

// serving tells the process of before that this one takes the clients, and goes on to hear it.
func (n *Node) serving() {
	e := n.elder
	if e == nil {
		return
	}
	if e.gone {
		n.own()
	} else {
		_ = e.line.Send(line.Serving, nil) // if it has ended, that is heard
	}
	e.said = make(chan line.Message)
	go func() {
		defer close(e.said)
		if e.state != nil {
			defer e.state.Close()
		}
		for {
			m, err := e.line.Receive()
			if err != nil {
				return
			}
			if m.Kind == line.State {
				_ = e.learn(&m) // never fails
				continue
			}
			select {
			case e.said <- m:
			case <-n.leaving:
				return
			}
		}
	}()
}

// advice is what the process of before says; nil without one.
func (n *Node) advice() <-chan line.Message {
	if n.elder == nil {
		return nil
	}
	return n.elder.said
}

// heed does what it says: once it goes, or has ended, this process is the one that removes the sockets in the end.
func (n *Node) heed(m line.Message, open bool) {
	if !open {
		n.elder.said = nil
	}
	if (!open || m.Kind == line.Yours) && !n.elder.gone {
		n.own()
		tell(nil, n.elder.dismissed...)
		n.elder.dismissed = nil
	}
	m.Discard()
}

// dismiss ends the process of before by a signal, as an operator does.
func (n *Node) dismiss(o Order) {
	if n.advice() == nil { // there was none, or it has ended
		tell(nil, o.done)
		return
	}
	sig := syscall.SIGQUIT
	if o.atOnce {
		sig = syscall.SIGTERM
	}
	err := syscall.Kill(n.elder.greeting.PID, sig)
	if err != nil || n.elder.gone {
		tell(err, o.done)
		return
	}
	n.elder.dismissed = append(n.elder.dismissed, o.done)
}

// resign gives everything back to the process that stands by, which accepts again. Clients that have come are served here to the end.
func (n *Node) resign() {
	e := n.elder
	e.gone = true
	if err := n.balancer.(successors).Pause(); err != nil {
		n.journal.logf(errorlog.Alert, "%s", err)
	}
	n.vacate(false, e.queue != nil)
	n.complain("telling the keeper of the process of before", n.keeper.pass(true))
	n.pidFile, n.door = "", madeFile{} // that one makes them anew, and they are not to be removed here
	_ = e.line.Send(line.Return, nil)  // if it has ended, nobody takes it
}

// notifyStandby passes on an operator's command that the old process must repeat after a rollback.
func (n *Node) notifyStandby(kind line.Kind, body ...byte) {
	if n.elder != nil && !n.elder.gone {
		_ = n.elder.line.Send(kind, body) // if it has exited, there is no rollback
	}
}

// own takes over the files of the sockets.
func (n *Node) own() {
	n.elder.gone = true
	n.balancer.(successors).Own()
	if err := n.keeper.adopt(); err != nil {
		n.journal.logf(errorlog.Alert, "%s", err)
	}
}

// confess tells the process of before why this one does not take its place.
func (n *Node) confess(err error) {
	if n.elder != nil && !n.elder.gone {
		_ = n.elder.line.Send(line.Failed, []byte(err.Error())) // if it has ended, nobody needs to know
	}
}
