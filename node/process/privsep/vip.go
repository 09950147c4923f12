package privsep

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
	"github.com/weir-lb/weir/node/process/fdpass"
)

// The privileged process configures virtual IPs in the kernel for the serving process. These requests use their own
// connection, opened by opOpenVIPConn, because the twice-a-second renewals cannot wait behind a blocked file read.

// vipRequest is a request on the virtual IP connection. It can only select among the configured addresses.
type vipRequest struct {
	Want         uint64 // the virtual IPs to hold, as a bit set of their indexes
	Connectivity uint16 // a vip.Connectivity
	Loss         uint8  // an encoded readiness.Loss
	_            uint8
	HandOver     bool // selects VIPHolder.HandOver instead of VIPHolder.Hold
}

// vipResponse is the response to a vipRequest.
type vipResponse struct {
	States  []vip.VIPState
	Pending bool   `json:",omitempty"` // the result of HandOver: some address has not been adopted by the new process yet
	Error   string `json:",omitempty"`

	// COMPAT(0.3.0): a serving process of 0.3.0 sends no loss until a response has AcceptsLoss.
	AcceptsLoss bool `json:",omitempty"`

	LoopbackProblems []string `json:",omitempty"` // on the connection of opOpenLoopbackConn
	LoopbackNotices  []string `json:",omitempty"` // likewise; for the log

	// The results on the connection of opOpenSteeringConn.
	Link            netif.SteeringLink    `json:",omitzero"`
	Answers         netif.ProbeAnswers    `json:",omitzero"`
	Bytes           netif.ByteCounts      `json:",omitzero"`
	IsBusy          bool                  `json:",omitempty"` // Error is a netif.ErrBusy
	Obstacles       map[netip.Addr]string `json:",omitempty"`
	HasLocalClients bool                  `json:",omitempty"`
}

// VIPHolder returns the object that adds and removes the virtual IPs. It delegates to the privileged process, if there
// is one and h is the real machine.
func (c *Client) VIPHolder(h host.Host, list []config.VirtualIP) (vip.VIPHolder, error) {
	if c == nil || h.IsSimulated() {
		return vip.NewVIPManager(h, list), nil
	}
	return c.openVIPClient(opOpenVIPConn)
}

// openVIPClient opens a connection with an operation that returns one.
func (c *Client) openVIPClient(op uint32) (*vipClient, error) {
	f, err := c.sendOpForNewestConfig(op)
	if err != nil {
		return nil, err
	}
	conn, err := fdpass.FileConn(f)
	if err != nil {
		return nil, err
	}
	return &vipClient{conn: conn, reader: bufio.NewReader(conn)}, nil
}

// vipClient is an vip.VIPHolder that delegates to the privileged process.
type vipClient struct {
	conn             net.Conn
	reader           *bufio.Reader
	awaitingResponse bool   // a request to the privileged process still awaits its response
	partialResponse  []byte // the bytes of the pending response read so far
	loss             readiness.Loss
}

var errTimeout = errors.New(`the privileged process ("weir: keeper") does not respond; it may be stopped`)

func (c *vipClient) call(req vipRequest) (vipResponse, error) {
	return c.roundTrip(func(conn io.Writer) error { return binary.Write(conn, binary.LittleEndian, req) })
}

// roundTrip sends a request to the privileged process and waits up to vip.VIPHolderCallTimeout for the
// response. It does not queue a request behind an unanswered one, because it would be stale when executed.
func (c *vipClient) roundTrip(writeRequest func(io.Writer) error) (resp vipResponse, err error) {
	err = c.conn.SetDeadline(time.Now().Add(vip.VIPHolderCallTimeout))
	if err == nil && c.awaitingResponse {
		var late vipResponse
		err = c.readResponse(&late)
		resp.LoopbackNotices = late.LoopbackNotices // they are sent only once
	}
	if err == nil {
		err = writeRequest(c.conn)
	}
	if err == nil {
		err = c.readResponse(&resp)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return resp, errTimeout
	case err != nil:
		return resp, ErrExited
	case resp.Error != "":
		return resp, errors.New(resp.Error)
	}
	return resp, nil
}

func (c *vipClient) readResponse(resp *vipResponse) error {
	text, err := c.reader.ReadBytes('\n')
	text = append(c.partialResponse, text...)
	c.awaitingResponse = err != nil
	c.partialResponse = nil
	if c.awaitingResponse {
		c.partialResponse = text
		return err
	}
	return json.Unmarshal(text, resp)
}

// SetLoss is like vip.VIPManager.SetLoss. The next Hold sends the loss.
func (c *vipClient) SetLoss(loss readiness.Loss) { c.loss = loss }

// Hold implements vip.VIPHolder.
func (c *vipClient) Hold(want vip.VIPIndexSet, connectivity vip.Connectivity) ([]vip.VIPState, error) {
	resp, err := c.call(vipRequest{Want: uint64(want), Connectivity: uint16(connectivity), Loss: c.loss.Encode()})
	return resp.States, err
}

// HandOver implements vip.VIPHolder.
func (c *vipClient) HandOver() (pending bool, err error) {
	resp, err := c.call(vipRequest{HandOver: true})
	return resp.Pending, err
}

// Close implements vip.VIPHolder. Closing the connection releases the addresses too, but the explicit request waits
// until they are gone.
func (c *vipClient) Close() error {
	_, err := c.Hold(0, vip.InMajority)
	return errors.Join(err, c.conn.Close())
}

// openVIPConn opens and serves a connection for virtual IP requests. A connection that is reopened after a failed
// upgrade uses the same virtual IPs as the first.
func (s *privilegedServer) openVIPConn(inv *privilegedResources) (*os.File, error) {
	if s.virtualIPs == nil {
		s.virtualIPs = inv.virtualIPs
	}
	m := vip.NewVIPManager(host.Host{}, s.virtualIPs)
	return s.openSideConn(func(conn io.ReadWriter) {
		defer m.Close()
		serveVIPRequests(conn, func(req vipRequest) (resp vipResponse, err error) {
			if req.HandOver {
				resp.Pending, err = m.HandOver()
			} else {
				resp.AcceptsLoss = true
				m.SetLoss(readiness.DecodeLoss(req.Loss))
				resp.States, err = m.Hold(vip.VIPIndexSet(req.Want), vip.Connectivity(req.Connectivity))
			}
			return resp, err
		})
		if s.inRollbackWindow.Load() {
			m.AwaitRollback()
		}
	})
}

// openSideConn returns one end of a new connection, and serves the other in a goroutine. s.mu must be held.
func (s *privilegedServer) openSideConn(serve func(io.ReadWriter)) (*os.File, error) {
	ours, theirs, err := fdpass.SocketPair(syscall.SOCK_STREAM | syscall.SOCK_NONBLOCK)
	if err != nil {
		return nil, err
	}
	s.vipConns = append(s.vipConns, ours)
	s.vipGoroutines.Go(func() {
		defer ours.Close()
		serve(ours)
	})
	return theirs, nil
}

// serveVIPRequests serves a connection until it closes.
func serveVIPRequests(conn io.ReadWriter, handle func(vipRequest) (vipResponse, error)) {
	encoder := json.NewEncoder(conn)
	for {
		var req vipRequest
		if binary.Read(conn, binary.LittleEndian, &req) != nil {
			return
		}
		resp, err := handle(req)
		if err != nil {
			resp.Error = err.Error()
		}
		if encoder.Encode(&resp) != nil {
			return
		}
	}
}
