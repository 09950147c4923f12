package hook

import (
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxOutput is how many bytes of a program's output are kept, from the end.
	maxOutput = 600
	// outputTrimInterval is how often the rest is discarded while the program runs.
	outputTrimInterval = 100 * time.Millisecond
)

// outputFile is a file in memory that receives a program's output. With a pipe, a child that outlives this process would die of
// SIGPIPE. Its methods ignore errors, which only lose output.
type outputFile struct{ file *os.File }

func newOutputFile() (outputFile, error) {
	fd, err := unix.MemfdCreate("hook output", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return outputFile{}, os.NewSyscallError("memfd_create", err)
	}
	// A script that opens /dev/stderr gets an offset of its own. If this fails, such output may be overwritten.
	_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_APPEND)
	return outputFile{os.NewFile(uintptr(fd), "hook output")}, nil
}

// tailOffset returns where the last maxOutput bytes start.
func (o outputFile) tailOffset() int64 {
	info, err := o.file.Stat()
	if err != nil {
		return 0
	}
	return max(0, info.Size()-maxOutput)
}

// trim frees the memory of all but the tail.
func (o outputFile) trim() {
	if length := o.tailOffset(); length > 0 {
		_ = unix.Fallocate(int(o.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, length)
	}
}

func (o outputFile) tail() string {
	b := make([]byte, maxOutput)
	n, _ := o.file.ReadAt(b, o.tailOffset())
	return strings.TrimSpace(strings.ToValidUTF8(string(b[:n]), "?"))
}

// close frees the memory, and keeps a child in the background from using more.
func (o outputFile) close() {
	_, _ = unix.FcntlInt(o.file.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_GROW)
	_ = o.file.Truncate(0)
	_ = o.file.Close()
}
