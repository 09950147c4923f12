package control

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

// The control socket is briefly missing during an upgrade. Clients distinguish this from a stopped weir by a marker, a
// socket in the abstract namespace: it needs no writable directory, disappears with its process, and carries no data.

// handoverRetryInterval is the interval at which a client retries during an upgrade.
const handoverRetryInterval = 20 * time.Millisecond

// upgradeMarkerSocketAddr returns the address of the abstract socket that signals an upgrade in progress. Equivalent paths
// of a control socket yield the same address.
func upgradeMarkerSocketAddr(path string) string {
	if dir, err := os.Stat(filepath.Dir(path)); err == nil {
		stat := dir.Sys().(*syscall.Stat_t)
		path = fmt.Sprint(stat.Dev, ":", stat.Ino, ":", filepath.Base(path))
	}
	return fmt.Sprintf("@weir-upgrade-%x", sha256.Sum256([]byte(path)))
}

// MarkUpgradeInProgress signals that an upgrade is in progress, so that clients wait for the control socket at path instead of
// failing. Closing the result ends this.
func MarkUpgradeInProgress(path string) (io.Closer, error) {
	return host.Host{}.ListenPacket("unixgram", upgradeMarkerSocketAddr(path)) // only a real process can be upgraded
}

// dialRetryingDuringUpgrade calls dial, and retries for up to admin.DefaultUpgradeTimeout while the socket is missing because of an
// upgrade.
func dialRetryingDuringUpgrade(ctx context.Context, h host.Host, path string, dial func() (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, lifecycle.DefaultUpgradeTimeout)
	defer cancel()
	for {
		conn, err := dial()
		if !errors.Is(err, syscall.ENOENT) && !errors.Is(err, syscall.ECONNREFUSED) {
			return conn, err
		}
		marker, markerErr := h.Dial(context.WithoutCancel(ctx), "unixgram", upgradeMarkerSocketAddr(path))
		if markerErr != nil {
			return dial() // no upgrade is in progress; dial once more in case one has just ended
		}
		_ = marker.Close() // the connection only tested for an upgrade in progress; ignore a close error
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(handoverRetryInterval):
		}
	}
}
