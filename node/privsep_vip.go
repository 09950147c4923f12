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

// The privileged process configures virtual IPs in the kernel for the serving process. These requests use their own
// connection, opened by opVIPConn, because the twice-a-second renewals cannot wait behind a blocked file read.

// vipRequest is a request on that connection. It can only select among the configured addresses.
type vipRequest struct {
	Want     uint64 // bit set of address indexes
	Standing address.Connectivity
	Entrust  bool // call Entrust instead of Hold
}

// vipResponse is the response to a vipRequest.
type vipResponse struct {
	States  []address.State
	Pending bool   `json:",omitempty"` // the result of Entrust
	Error   string `json:",omitempty"`
}

// vipHolder returns the holder of the virtual IPs: this process, or the privileged one.
func (k *privsepClient) vipHolder(list []config.VirtualIP) (address.Holder, error) {
	if k == nil {
		return address.NewMachine(list), nil
	}
	f, err := k.callForNewest(opVIPConn)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	conn, err := unixConn(f)
	if err != nil {
		return nil, err
	}
	return &privsepVIPHolder{conn: conn, reader: bufio.NewReader(conn)}, nil
}

// privsepVIPHolder is an address.Holder that delegates to the privileged process.
type privsepVIPHolder struct {
	conn             net.Conn
	reader           *bufio.Reader
	awaitingResponse bool   // the last response has not been read
	partial          []byte // the part of it read so far
}

var errPrivsepTimeout = errors.New(`the privileged process ("weir: keeper") does not respond; it may be stopped`)

// call sends a request and waits up to address.HoldTimeout for the response. Requests do not queue behind a late one,
// because they would be stale when executed.
func (m *privsepVIPHolder) call(o vipRequest) (a vipResponse, err error) {
	err = m.conn.SetDeadline(time.Now().Add(address.HoldTimeout))
	if err == nil && m.awaitingResponse {
		err = m.readResponse(new(vipResponse))
	}
	if err == nil {
		err = binary.Write(m.conn, binary.LittleEndian, o)
	}
	if err == nil {
		err = m.readResponse(&a)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return a, errPrivsepTimeout
	case err != nil:
		return a, errPrivsepExited
	case a.Error != "":
		return a, errors.New(a.Error)
	}
	return a, nil
}

func (m *privsepVIPHolder) readResponse(a *vipResponse) error {
	text, err := m.reader.ReadBytes('\n')
	text = append(m.partial, text...)
	if m.awaitingResponse, m.partial = err != nil, nil; m.awaitingResponse {
		m.partial = text
		return err
	}
	return json.Unmarshal(text, a)
}

// Hold implements address.Holder.
func (m *privsepVIPHolder) Hold(want address.Set, standing address.Connectivity) ([]address.State, error) {
	a, err := m.call(vipRequest{Want: uint64(want), Standing: standing})
	return a.States, err
}

// HandOver implements address.Holder.
func (m *privsepVIPHolder) HandOver() (pending bool, err error) {
	a, err := m.call(vipRequest{Entrust: true})
	return a.Pending, err
}

// Close implements address.Holder. Closing the connection releases the addresses too, but the explicit request waits
// until they are gone.
func (m *privsepVIPHolder) Close() error {
	_, err := m.Hold(0, address.InMajority)
	return errors.Join(err, m.conn.Close())
}

// openVIPConn opens and serves a virtual IP connection. One opened later, after a failed upgrade, uses the same
// addresses as the first.
func (k *privsepServer) openVIPConn(inv *inventory) (*os.File, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	ours := os.NewFile(uintptr(fds[0]), "addresses")
	if k.addresses == nil {
		k.addresses = inv.addresses
	}
	m := address.NewMachine(k.addresses)
	k.vipConns = append(k.vipConns, ours)
	k.vipServers.Go(func() {
		defer ours.Close()
		defer m.Close()
		serveVIPRequests(ours, m)
	})
	return os.NewFile(uintptr(fds[1]), "addresses"), nil
}

// serveVIPRequests serves a connection until it closes.
func serveVIPRequests(conn io.ReadWriter, m *address.Machine) {
	encoder := json.NewEncoder(conn)
	for {
		var o vipRequest
		if binary.Read(conn, binary.LittleEndian, &o) != nil {
			return
		}
		var a vipResponse
		var err error
		if o.Entrust {
			a.Pending, err = m.HandOver()
		} else {
			a.States, err = m.Hold(address.Set(o.Want), o.Standing)
		}
		if err != nil {
			a.Error = fmt.Sprint(err)
		}
		if encoder.Encode(&a) != nil {
			return
		}
	}
}
