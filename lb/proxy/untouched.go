package proxy

import "github.com/weir-lb/weir/lb/upstream"

// untouched is the protocol of tunnel_pass: once there is a connection, client
// and peer speak with each other.
type untouched struct{ ownConnection }

// reach makes a new connection: one that was idle has spoken HTTP.
func (u untouched) reach(x *fetch, peer *upstream.Peer, _ bool) *failure {
	return u.ownConnection.reach(x, peer, true)
}

func (untouched) send(x *fetch) *failure {
	x.conn.WriteWithin(x.h.SendTimeout)
	return nil
}

func (untouched) readHead(x *fetch) *failure {
	x.r.Upstream.Reset(nil)
	x.line.Status = 200
	return nil
}

func (untouched) frame(*fetch) *failure        { return nil }
func (untouched) piece(*fetch) ([]byte, error) { return nil, nil }
func (untouched) fill(*fetch) error            { return nil }
func (untouched) done(*fetch) bool             { return true }
func (untouched) left(*fetch) int64            { return 0 }
