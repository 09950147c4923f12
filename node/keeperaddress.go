package node

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/address"
)

// The keeper gives virtual addresses to the kernel, for which the serving process lacks the rights. They have a line of
// their own, which the keeper opens when it is asked by verbAddresses: what is to be renewed twice a second cannot wait
// for a file.

// addressOrder is what goes to the keeper on that line. It chooses among the addresses that the configuration names.
type addressOrder struct {
	Want     uint64 // a set of places
	Standing address.Standing
	Entrust  bool // call Entrust instead of Hold
}

// addressAnswer comes back.
type addressAnswer struct {
	States  []address.State
	Pending bool   `json:",omitempty"` // the result of Entrust
	Error   string `json:",omitempty"`
}

// machine gives what holds the virtual addresses: this process, or the keeper.
func (k *keeper) machine(list []config.VirtualAddress) (address.Holder, error) {
	if k == nil {
		return address.NewMachine(list), nil
	}
	f, err := k.newest(verbAddresses)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	conn, err := unixConn(f)
	if err != nil {
		return nil, err
	}
	return &keptMachine{conn: conn, answers: bufio.NewReader(conn)}, nil
}

// keptMachine is the serving process's end of the line.
type keptMachine struct {
	conn    net.Conn
	answers *bufio.Reader
	late    bool   // the answer to the last order has not been read
	partial []byte // what was read of it
}

var errKeeperTimeout = errors.New(`the privileged process ("weir: keeper") does not respond; it may be stopped`)

// ask sends an order and waits up to address.HoldTimeout for its answer. Orders do not queue up behind a late one,
// because they would be stale by the time they are carried out.
func (m *keptMachine) ask(o addressOrder) (a addressAnswer, err error) {
	err = m.conn.SetDeadline(time.Now().Add(address.HoldTimeout))
	if err == nil && m.late {
		err = m.readAnswer(new(addressAnswer))
	}
	if err == nil {
		err = binary.Write(m.conn, binary.LittleEndian, o)
	}
	if err == nil {
		err = m.readAnswer(&a)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return a, errKeeperTimeout
	case err != nil:
		return a, errKeeperGone
	case a.Error != "":
		return a, errors.New(a.Error)
	}
	return a, nil
}

func (m *keptMachine) readAnswer(a *addressAnswer) error {
	text, err := m.answers.ReadBytes('\n')
	text = append(m.partial, text...)
	if m.late, m.partial = err != nil, nil; m.late {
		m.partial = text
		return err
	}
	return json.Unmarshal(text, a)
}

// Hold implements address.Holder.
func (m *keptMachine) Hold(want address.Set, standing address.Standing) ([]address.State, error) {
	a, err := m.ask(addressOrder{Want: uint64(want), Standing: standing})
	return a.States, err
}

// Entrust implements address.Holder.
func (m *keptMachine) Entrust() (pending bool, err error) {
	a, err := m.ask(addressOrder{Entrust: true})
	return a.Pending, err
}

// Close implements address.Holder. The keeper gives up the addresses when the line ends; the answer to the order before
// that tells when they are gone.
func (m *keptMachine) Close() error {
	_, err := m.Hold(0, address.InMajority)
	return errors.Join(err, m.conn.Close())
}

// addressLine opens the line on the keeper's side. One that follows, when an upgrade has failed, is for the same addresses as the first.
func (k *keep) addressLine(named *inventory) (*os.File, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	ours := os.NewFile(uintptr(fds[0]), "addresses")
	if k.addresses == nil {
		k.addresses = named.addresses
	}
	m := address.NewMachine(k.addresses)
	k.lineEnds = append(k.lineEnds, ours)
	k.lines.Go(func() {
		defer ours.Close()
		defer m.Close()
		serveAddresses(ours, m)
	})
	return os.NewFile(uintptr(fds[1]), "addresses"), nil
}

// serveAddresses does what comes by a line, until it ends.
func serveAddresses(line io.ReadWriter, m *address.Machine) {
	answers := json.NewEncoder(line)
	for {
		var o addressOrder
		if binary.Read(line, binary.LittleEndian, &o) != nil {
			return
		}
		var a addressAnswer
		var err error
		if o.Entrust {
			a.Pending, err = m.Entrust()
		} else {
			a.States, err = m.Hold(address.Set(o.Want), o.Standing)
		}
		if err != nil {
			a.Error = fmt.Sprint(err)
		}
		if answers.Encode(&a) != nil {
			return
		}
	}
}
