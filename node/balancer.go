package node

import (
	"context"

	"github.com/weir-lb/weir/config"
)

// Balancer is the node's interface to the data plane.
type Balancer interface {
	// Check runs every step of loading cfg that can fail, except binding sockets, and discards the result.
	Check(cfg *config.Config) error

	// Prepare builds cfg beside the active configuration and binds its new sockets. On error nothing has changed.
	Prepare(cfg *config.Config) (Generation, error)

	// Drain stops accepting connections and waits until the last request finishes or ctx is done.
	Drain(ctx context.Context) error

	// Close stops the balancer immediately.
	Close() error
}

// Generation is a configuration that is ready to serve.
type Generation interface {
	// Start activates the generation. The channel is closed when the previous generation's last request finishes; it is
	// nil for the first generation.
	Start() (retired <-chan struct{})

	// Discard releases the resources of a generation that will not be started.
	Discard()
}
