package request

import "github.com/weir-lb/weir/lb/wire"

// SetShedFunc sets the function that closes other connections when the request needs a file descriptor and none is left.
func (r *Request) SetShedFunc(shed func() bool) {
	r.shedConns = shed
	r.Body.shedConns = shed
}

// RetryOutOfFDs calls open, and again while other connections can be closed to free a descriptor for it.
func (r *Request) RetryOutOfFDs(open func() error) error {
	return wire.RetryOutOfFDs(r.shedConns, open)
}
