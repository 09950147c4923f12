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
)

// The control socket is briefly missing during an upgrade. Clients distinguish this from a stopped weir by a marker, a
// socket in the abstract namespace: it needs no writable directory, disappears with its process, and carries no data.

// handoverRetry is the interval at which a client retries during an upgrade.
const handoverRetry = 20 * time.Millisecond

// markerAddr returns the address of the marker for a control socket, however its path is spelled.
func markerAddr(path string) *net.UnixAddr {
	if dir, err := os.Stat(filepath.Dir(path)); err == nil {
		stat := dir.Sys().(*syscall.Stat_t)
		path = fmt.Sprint(stat.Dev, ":", stat.Ino, ":", filepath.Base(path))
	}
	return &net.UnixAddr{Net: "unixgram", Name: fmt.Sprintf("@weir-upgrade-%x", sha256.Sum256([]byte(path)))}
}

// MarkHandover makes clients wait for a missing control socket at path until the result is closed.
func MarkHandover(path string) (io.Closer, error) {
	return net.ListenUnixgram("unixgram", markerAddr(path))
}

// dialAcrossHandover calls dial, and retries for up to DefaultUpgradeTimeout while the socket is missing because of an
// upgrade.
func dialAcrossHandover(ctx context.Context, path string, dial func() (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, DefaultUpgradeTimeout)
	defer cancel()
	for {
		conn, err := dial()
		if !errors.Is(err, syscall.ENOENT) && !errors.Is(err, syscall.ECONNREFUSED) {
			return conn, err
		}
		marker, missing := net.DialUnix("unixgram", nil, markerAddr(path))
		if missing != nil {
			return dial() // the upgrade may have ended since the first attempt
		}
		_ = marker.Close() // nothing was sent
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(handoverRetry):
		}
	}
}
