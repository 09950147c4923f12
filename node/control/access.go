package control

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/process/privsep"
)

// maxGuestConns limits the connections of each member of the viewer group, and those of all other users together.
const maxGuestConns = 32

// ViewerGroup is the group whose members get the role viewer. The zero value is no group.
type ViewerGroup struct {
	Name string
	GID  int
}

// accessListener decides who may connect, and with which role.
type accessListener struct {
	net.Listener
	isOwner   func(uid int) bool // root and the user of this process
	ownerRole admin.Role
	log       func(text string)
	audit     func(user string, reason error) // may be nil
	throttle  errorlog.Throttle
	names     privsep.UserNames

	mu      sync.Mutex
	viewers ViewerGroup
	guests  map[*authenticatedConn]int // the connections of users other than the owner, each with the UID that it counts against
}

func newAccessListener(l net.Listener, ownerRole admin.Role, log func(text string)) *accessListener {
	self := os.Geteuid()
	return &accessListener{
		Listener:  l,
		isOwner:   func(uid int) bool { return uid == 0 || uid == self },
		ownerRole: ownerRole,
		log:       log,
		guests:    map[*authenticatedConn]int{},
	}
}

// unixConn is an accepted connection: a *net.UnixConn, or its counterpart on a simulated machine.
type unixConn interface {
	net.Conn
	syscall.Conn
	CloseWrite() error // net/http uses it, so that a client can read the refusal of a request that it is still sending
}

// authenticatedConn is a connection with the user that opened it.
type authenticatedConn struct {
	unixConn
	listener  *accessListener
	uid       int // of the user under whose name its requests are recorded
	role      admin.Role
	rejection error
}

// caller returns the sender of the connection's requests.
func (c *authenticatedConn) caller() admin.Caller {
	return admin.Caller{Name: c.listener.names.Lookup(c.uid), Source: admin.SourceSocket, Role: c.role, Rejection: c.rejection}
}

// Close implements net.Conn.
func (c *authenticatedConn) Close() error {
	c.listener.mu.Lock()
	delete(c.listener.guests, c)
	c.listener.mu.Unlock()
	return c.unixConn.Close()
}

// Accept returns the next connection that is admitted, as a *authenticatedConn.
func (l *accessListener) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		conn := accepted.(unixConn)
		if p, err := peerOf(conn); err == nil {
			c := &authenticatedConn{unixConn: conn, listener: l, uid: p.uid}
			err := l.admit(c, p)
			if err == nil {
				return c, nil
			}
			l.logRejection(p.uid, err)
		}
		_ = accepted.Close() // nothing was written, so a close error does not matter
	}
}

// admit sets the user and the role of c, or returns why it must be closed.
func (l *accessListener) admit(c *authenticatedConn, p peer) error {
	if l.isOwner(p.uid) {
		c.uid = p.loginUID // not for other users: any process without a login user can choose one
		c.role = l.ownerRole
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	account := -1
	switch {
	case l.viewers.Name == "":
		return errors.New("only root and the user that weir runs as may connect")
	case p.isInGroup(l.viewers.GID):
		c.role = admin.RoleViewer
		account = p.uid
	default:
		c.rejection = admin.Errorf(admin.Forbidden,
			`only root, weir's user and members of the group %q may use this command; a new member must log in again`, l.viewers.Name)
	}
	open := 0
	for _, other := range l.guests {
		if other == account {
			open++
		}
	}
	if open >= maxGuestConns {
		return fmt.Errorf("more than %d connections are open", maxGuestConns)
	}
	l.guests[c] = account
	return nil
}

func (l *accessListener) logRejection(uid int, reason error) {
	const linesPerReason = 10
	if suppressed, ok := l.throttle.Allow(reason.Error(), linesPerReason); ok {
		l.log(fmt.Sprintf("control socket: rejected a connection from user %q; %v%s",
			l.names.Lookup(uid), reason, errorlog.SuppressedCountSuffix(suppressed)))
		if l.audit != nil {
			l.audit(l.names.Lookup(uid), reason)
		}
	}
}

// setViewerGroup changes the group, and closes the connections that were admitted under another.
func (l *accessListener) setViewerGroup(group ViewerGroup) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if group == l.viewers {
		return
	}
	l.viewers = group
	for c := range l.guests {
		_ = c.unixConn.Close() // the HTTP server notices that, and closes c
	}
}

// close closes the listener and removes the socket. It is idempotent.
func (l *accessListener) close() error {
	if err := l.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
