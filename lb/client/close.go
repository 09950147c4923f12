package client

import (
	"time"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
)

// CloseOptions controls how a connection is closed.
type CloseOptions struct {
	Reset     bool // close with a TCP RST
	Truncated bool // the last response is incomplete, and the client must notice
	Shared    bool // other goroutines may still be blocked on the connection
	// Client input is read and discarded for up to Linger, or until the client is silent for LingerTimeout. 0 disables
	// lingering.
	Linger, LingerTimeout time.Duration
}

// closeNotifyTimeout limits how long the TLS close_notify may block on a client that is not reading.
const closeNotifyTimeout = 3 * time.Second

// CloseWith closes the connection, sending close_notify on TLS (RFC 8446, 6.1). It can linger first, because closing
// with unread input sends a RST that may destroy the last response.
func (c *Conn) CloseWith(opts CloseOptions) {
	lingers := opts.LingerTimeout > 0
	if lingers || c.Stream.TLS() != nil && !opts.Truncated && !opts.Reset {
		c.SetWriteTimeout(closeNotifyTimeout)
		if err := c.CloseWrite(); err == nil && lingers {
			c.Discard(opts.Linger, opts.LingerTimeout)
		}
	}
	if accepted, ok := c.Stream.Conn().(*listen.Conn); ok && opts.Reset {
		_ = accepted.ResetOnClose() // on failure it is closed normally
	}
	if opts.Shared {
		_ = c.Close() // all output has been sent
		return
	}
	_ = c.CloseBatched() // likewise
}

// Discard reads and discards client input for up to linger, or until the client is silent for idleTimeout.
func (c *Conn) Discard(linger, idleTimeout time.Duration) {
	c.ClearInterrupt() // left by a canceled upload
	buf := make([]byte, 8<<10)
	for until := wire.Now() + int64(linger); wire.Now() < until; {
		c.SetReadTimeout(wire.Now(), idleTimeout)
		if _, err := c.Read(buf); err != nil {
			return
		}
	}
}
