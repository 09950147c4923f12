package control

import (
	"errors"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// peer is the process that has opened a connection, as the kernel reports it.
type peer struct {
	uid    int
	groups []uint32 // the primary group and the supplementary ones
	// loginUID is the user whose login session the process belongs to, which sudo and su do not change. It is uid if unknown.
	loginUID int
}

func (p *peer) isInGroup(gid int) bool { return slices.Contains(p.groups, uint32(gid)) }

// peerOf identifies the peer of c. It must be called right after the accept, while the process is likely to exist.
func peerOf(c syscall.Conn) (p peer, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return p, err
	}
	closed := raw.Control(func(fd uintptr) {
		var cred *unix.Ucred
		cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err != nil {
			return
		}
		p = peer{uid: int(cred.Uid), groups: append(supplementaryGroups(fd), cred.Gid), loginUID: int(cred.Uid)}
		if uid, known := peerLoginUID(int(fd), cred); known {
			p.loginUID = uid
		}
	})
	return p, errors.Join(closed, err)
}

// supplementaryGroups returns the groups that the peer had when it connected, or none if the kernel does not report them.
func supplementaryGroups(fd uintptr) []uint32 {
	const gidSize = 4
	size := uint32(64 * gidSize)
	for range 2 { // after ERANGE, size is what the kernel needs
		groups := make([]uint32, size/gidSize)
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
			uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
		if errno == 0 {
			return groups[:size/gidSize]
		}
		if errno != unix.ERANGE {
			break
		}
	}
	return nil
}

// peerLoginUID returns the login user of the peer of a socket, unless the process has none or cannot be identified with certainty.
func peerLoginUID(fd int, cred *unix.Ucred) (uid int, known bool) {
	// The PID is 0 for a process outside this PID namespace, and /proc may show yet another namespace.
	if self, _ := os.Readlink("/proc/self"); cred.Pid == 0 || self != strconv.Itoa(os.Getpid()) {
		return 0, false
	}
	process, err := os.OpenRoot("/proc/" + strconv.Itoa(int(cred.Pid))) // it keeps referring to one process, even if the PID is reused
	if err != nil {
		return 0, false
	}
	defer process.Close()
	text, err := process.ReadFile("loginuid")
	if err != nil || !isPeer(fd, process, cred) {
		return 0, false
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 32)
	return int(id), err == nil && id != math.MaxUint32
}

// isPeer reports whether process, a directory of /proc, is the peer of the socket and not a later process with its PID.
func isPeer(fd int, process *os.Root, cred *unix.Ucred) bool {
	pidfd, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEERPIDFD)
	if errors.Is(err, unix.ENOPROTOOPT) { // before Linux 6.5, only the user can be compared
		info, err := process.Stat(".")
		return err == nil && slices.Contains([]uint32{0, cred.Uid}, info.Sys().(*syscall.Stat_t).Uid)
	}
	if err != nil {
		return false
	}
	defer unix.Close(pidfd)
	for {
		exited, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 0)
		if !errors.Is(err, unix.EINTR) {
			return err == nil && exited == 0
		}
	}
}
