package nft

import (
	"errors"
	"io"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/task"
)

// restorePause limits the work that a program causes which keeps changing nftables.
const restorePause = 20 * time.Millisecond

// WatchDeletions calls restore whenever a table of one of the families may have been deleted, as by "nft flush ruleset", until the
// result is closed.
func WatchDeletions(restore func(), families ...uint8) (io.Closer, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, err
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 4<<20) // an overflow only causes a needless write
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)}); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	events := os.NewFile(uintptr(fd), "nftables events")
	var tasks *task.Supervisor // the privileged process has none
	go tasks.Loop(nil, "nftables events", func() {
		buf := make([]byte, 64<<10)
		for {
			n, err := events.Read(buf)
			if err != nil && !errors.Is(err, unix.ENOBUFS) {
				return
			}
			if err != nil || reportsDeletion(buf[:n], families) {
				restore()
				time.Sleep(restorePause)
			}
		}
	})
	return events, nil
}

func reportsDeletion(events []byte, families []uint8) bool {
	messages, err := syscall.ParseNetlinkMessage(events)
	return err != nil || slices.ContainsFunc(messages, func(m syscall.NetlinkMessage) bool {
		return m.Header.Type == unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_DELTABLE && len(m.Data) > 0 && slices.Contains(families, m.Data[0])
	})
}
