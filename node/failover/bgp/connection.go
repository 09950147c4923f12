package bgp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/weir-lb/weir/internal/errorlog"
)

const (
	// pollInterval is how often a connection checks its timers and the node's readiness.
	pollInterval = 100 * time.Millisecond
	// openTimeout replaces the hold time until the neighbor's OPEN has arrived.
	openTimeout = 30 * time.Second
)

// connection is the state machine of one TCP connection of a session.
type connection struct {
	*session
	peering
	socket *socket

	lastReceived  time.Time
	lastKeepalive time.Time
	inherited     []netip.Addr // of a resumed connection: the addresses that another process may have announced
	isResumed     bool
	mustResend    bool // the neighbor's routes may differ from SessionStatus.Announced
	mustEndRIB    bool // the first routes have not been sent yet

	sentExtendedOpen bool
}

func (s *session) newConnection(file *os.File) *connection {
	return &connection{session: s, peering: peering{conf: s.speaker.opts.Config, peer: s.neighbor}, socket: newSocket(file)}
}

// serve runs the connection until it fails or ctx is done. It then closes the socket, unless it detaches the connection.
func (c *connection) serve(ctx context.Context, resumed *detachedConn) (err error) {
	var notification *packet.BGPMessage
	defer func() {
		if c.detached == nil {
			c.socket.close(notification)
		}
	}()
	c.local, err = c.socket.localAddr()
	switch {
	case err != nil:
	case resumed != nil:
		c.negotiated = resumed.negotiated
		c.inherited = resumed.addrs
		c.isResumed = true
		c.mustResend = true
	default:
		err = c.sendOpen(ctx)
	}
	c.lastReceived = time.Now()
	for err == nil && ctx.Err() == nil {
		err = c.step()
	}
	if err != nil {
		notification = notificationFor(err)
		return err
	}
	if c.status.Load().IsEstablished() && context.Cause(ctx) == errDetached {
		return c.detach()
	}
	notification = cease(packet.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN)
	return nil
}

// detach leaves the connection to another goroutine or process, with the full hold time.
func (c *connection) detach() error {
	if err := c.socket.send(packet.NewBGPKeepAliveMessage()); err != nil {
		return err
	}
	addrs := c.addrs
	if c.mustResend {
		addrs = union(addrs, c.inherited)
	}
	c.detached = &detachedConn{socket: c.socket.file, negotiated: c.negotiated, addrs: addrs}
	return nil
}

// notificationFor returns the message that reports an error to the neighbor, or nil.
func notificationFor(err error) *packet.BGPMessage {
	if e, ok := errors.AsType[*packet.MessageError](err); ok {
		return packet.NewBGPNotificationMessage(e.TypeCode, e.SubTypeCode, e.Data)
	}
	if e, ok := errors.AsType[*SessionError](err); ok && e.Reason == ReasonHoldTimer {
		return packet.NewBGPNotificationMessage(packet.BGP_ERROR_HOLD_TIMER_EXPIRED, 0, nil)
	}
	return nil
}

// sendOpen waits for the TCP handshake, and sends the OPEN.
func (c *connection) sendOpen(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { _ = c.socket.file.Close() })() // it is closed again later
	c.sentExtendedOpen = c.extendedOpensLeft > 0
	err := c.socket.send(c.open(c.sentExtendedOpen))
	if err == nil {
		c.extendedOpensLeft = max(0, c.extendedOpensLeft-1)
		c.setState(StateOpenSent)
	}
	return err
}

// step sends what is due, and then handles at most one message.
func (c *connection) step() error {
	if err := c.sendKeepaliveIfDue(); err != nil {
		return err
	}
	if err := c.updateRoutes(); err != nil {
		return err
	}
	message, err := c.socket.receive(time.Now().Add(pollInterval))
	holdTime := cmp.Or(c.HoldTime, openTimeout)
	switch {
	case err != nil:
		return err
	case message == nil && time.Since(c.lastReceived) > holdTime:
		return &SessionError{Reason: ReasonHoldTimer, Text: fmt.Sprintf("hold timer expired: no message from the neighbor for %v", holdTime)}
	case message == nil:
		return nil
	}
	c.lastReceived = time.Now()
	body, err := parseMessage(message)
	if err != nil {
		return err
	}
	return c.handle(body)
}

// handle handles a message of the neighbor.
func (c *connection) handle(body packet.BGPBody) error {
	state := c.status.Load().State
	if state == StateOpenSent {
		c.chooseOpenFormat(body)
	}
	switch body := body.(type) {
	case *packet.BGPNotification:
		return &SessionError{Reason: ReasonNotification, Text: "the neighbor sent a NOTIFICATION: " + describeNotification(body)}
	case *openMessage:
		if state == StateOpenSent {
			c.setState(StateOpenConfirm)
			return c.acceptOpen(body)
		}
	case *packet.BGPKeepAlive:
		if state == StateOpenConfirm {
			c.setState(StateEstablished)
			c.mustEndRIB = true
			c.logf(errorlog.Notice, "session established from %s, hold time %v", c.local, c.HoldTime)
		}
		if state != StateOpenSent {
			return nil
		}
	case *packet.BGPRouteRefresh:
		if state == StateEstablished {
			if body.Demarcation == 0 && packet.NewFamily(body.AFI, body.SAFI) == c.family() { // RFC 7313, 5; RFC 2918, 4
				c.mustResend = true
			}
			return nil
		}
	case *packet.BGPUpdate:
		if state == StateEstablished {
			return nil
		}
	}
	subcode := 1 + slices.Index([]string{StateOpenSent, StateOpenConfirm, StateEstablished}, state) // RFC 6608
	return protocolError(packet.BGP_ERROR_FSM_ERROR, uint8(subcode), nil, "its type is unexpected in the state %s", state)
}

func (c *connection) sendKeepaliveIfDue() error {
	if c.HoldTime == 0 || time.Since(c.lastKeepalive) < c.HoldTime/3 {
		return nil
	}
	c.lastKeepalive = time.Now()
	return c.socket.send(packet.NewBGPKeepAliveMessage())
}

// updateRoutes announces and withdraws addresses as the node's readiness requires.
func (c *connection) updateRoutes() error {
	status := c.status.Load()
	if !status.IsEstablished() || !c.speaker.isAnnouncing.Load() {
		return nil
	}
	wanted, reason := c.wantedAddrs()
	added := without(wanted, status.Announced)
	removed := without(status.Announced, wanted)
	hasChanged := len(added)+len(removed) > 0 || reason != status.WithdrawnReason
	if !hasChanged && !c.mustResend && !c.mustEndRIB {
		return nil
	}
	announce := added
	withdraw := removed
	if c.mustResend {
		announce = wanted
		withdraw = without(union(removed, c.inherited), wanted)
	}
	if err := c.sendRoutes(announce, withdraw); err != nil {
		return err
	}
	c.mustResend = false
	c.logChanges(added, removed, reason)
	c.updateStatus(func(status *SessionStatus) {
		status.Announced = wanted
		status.WithdrawnReason = reason
	})
	return nil
}

// wantedAddrs returns the addresses to announce now, and why those are not all.
func (c *connection) wantedAddrs() (wanted []netip.Addr, reason string) {
	wanted = []netip.Addr{}
	reason = c.speaker.notReadyReason()
	if reason != "" {
		return wanted, reason
	}
	mayRollBack := c.isResumed && !c.speaker.isCommitted.Load()
	for _, a := range c.addrs {
		problem := c.speaker.opts.AddressProblem(a)
		if mayRollBack && !slices.Contains(c.inherited, a) {
			problem = fmt.Sprintf("%s is new, and the upgrade is not complete", a)
		}
		if problem == "" {
			wanted = append(wanted, a)
		}
		reason = cmp.Or(reason, problem)
	}
	return wanted, reason
}

// sendRoutes sends an UPDATE for each list that is not empty.
func (c *connection) sendRoutes(announced, withdrawn []netip.Addr) error {
	var messages []*packet.BGPMessage
	var errs []error
	add := func(m *packet.BGPMessage, err error) {
		messages = append(messages, m)
		errs = append(errs, err)
	}
	if len(announced) > 0 {
		add(c.announcement(announced))
	}
	if len(withdrawn) > 0 {
		add(c.withdrawal(withdrawn))
	}
	if c.mustEndRIB {
		c.mustEndRIB = false
		messages = append(messages, packet.NewEndOfRib(c.family())) // RFC 4724, 2
	}
	if err := errors.Join(errs...); err != nil || messages == nil {
		return err
	}
	return c.socket.send(messages...)
}

func (c *connection) logChanges(added, removed []netip.Addr, reason string) {
	list := func(addrs []netip.Addr) string { return strings.Trim(fmt.Sprint(addrs), "[]") }
	if len(added) > 0 {
		c.logf(errorlog.Notice, "announced %s", list(added))
	}
	if len(removed) > 0 {
		c.logf(errorlog.Notice, "withdrew %s: %s", list(removed), cmp.Or(reason, "it was removed from the configuration"))
	}
}

func union(a, b []netip.Addr) []netip.Addr { return slices.Concat(a, without(b, a)) }

// without returns the addresses of list that are not in others.
func without(list, others []netip.Addr) (rest []netip.Addr) {
	for _, a := range list {
		if !slices.Contains(others, a) {
			rest = append(rest, a)
		}
	}
	return rest
}
