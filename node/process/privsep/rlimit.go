package privsep

import (
	"fmt"
	"math"
	"os"
	"syscall"
	"unsafe"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// totalOpenFileLimit converts worker_rlimit_nofile to a limit for one process: the sum over all nginx workers, capped at Linux's
// per-process maximum. 0 leaves the limit unchanged.
func totalOpenFileLimit(m *config.Main) int64 {
	perWorker := m.WorkerRlimitNofile
	workers := int64(m.Workers())
	limit := int64(math.MaxInt64)
	if text, err := os.ReadFile("/proc/sys/fs/nr_open"); err == nil {
		_, _ = fmt.Sscan(string(text), &limit) // nr_open always contains a number
	}
	if perWorker > limit/workers {
		return max(perWorker, limit)
	}
	if perWorker == 0 {
		return 0
	}
	return max(perWorker*workers, minOpenFileLimit)
}

// minOpenFileLimit keeps a tiny worker_rlimit_nofile from blocking the control socket, and so the way to correct it.
const minOpenFileLimit = 128

// setFileLimit sets the descriptor limit to n, or to the hard limit if that is denied. By default the Go runtime has
// already raised it to the hard limit. The hard limit is never lowered, so that a later reload can raise the limit
// again.
func setFileLimit(n int64) (limit int64, err error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return 0, fmt.Errorf("getrlimit(RLIMIT_NOFILE) failed (%w)", errno.Of(err))
	}
	hard := files.Max
	files.Cur = uint64(n)
	files.Max = max(hard, uint64(n))
	err = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files)
	if err != nil {
		err = fmt.Errorf("setrlimit(RLIMIT_NOFILE, %d) failed (%w)", n, errno.Of(err))
		files.Cur = hard
		files.Max = hard
		_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) // raising the soft limit to the hard limit needs no privileges
	}
	return int64(files.Cur), err
}

// raiseFileLimit raises another process's hard descriptor limit to n.
func raiseFileLimit(pid int, n int64) error {
	var limit syscall.Rlimit
	prlimit := func(set, get *syscall.Rlimit) error {
		_, _, code := syscall.RawSyscall6(syscall.SYS_PRLIMIT64, uintptr(pid), syscall.RLIMIT_NOFILE,
			uintptr(unsafe.Pointer(set)), uintptr(unsafe.Pointer(get)), 0, 0)
		if code != 0 {
			return code
		}
		return nil
	}
	if err := prlimit(nil, &limit); err != nil {
		return err
	}
	limit.Max = max(limit.Max, uint64(n))
	return prlimit(&limit, nil)
}
