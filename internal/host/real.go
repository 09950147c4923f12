package host

import (
	"context"
	"io/fs"
	"net"
	"os"
	"syscall"

	"github.com/weir-lb/weir/internal/hook"
)

// realMachine is the Machine that this process runs on.
type realMachine struct{}

func (realMachine) Listen(network, address string) (net.Listener, error) {
	return net.Listen(network, address)
}

func (realMachine) ListenPacket(network, address string) (net.PacketConn, error) {
	return net.ListenPacket(network, address)
}

func (realMachine) Dial(ctx context.Context, options net.Dialer, network, address string) (net.Conn, error) {
	return options.DialContext(ctx, network, address)
}

func (realMachine) InterfaceAddrs() ([]net.Addr, error) { return net.InterfaceAddrs() }

func (realMachine) Resolver() *net.Resolver { return net.DefaultResolver }

func (realMachine) RunHook(ctx context.Context, command hook.Command) (string, error) {
	return command.Run(ctx)
}

func (realMachine) AccessDisk(DiskOp, string) error { return nil }

func (realMachine) Sync(f *os.File) error { return f.Sync() }

func (realMachine) Poll(fd int, name string) Descriptor { return os.NewFile(uintptr(fd), name) }

func (realMachine) BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // it is unknown without /proc
	return string(id)
}

func (realMachine) FreeSpace(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return s.Bavail * uint64(s.Bsize), nil
}
