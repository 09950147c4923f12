// Package disktest gives unit tests the real machine with a disk that can fail or hang.
package disktest

import (
	"sync/atomic"

	"github.com/weir-lb/weir/internal/host"
)

// Disk injects faults into all file operations but reads. The zero value works, and is safe for concurrent use.
type Disk struct {
	fault atomic.Pointer[func() error]
}

// Host returns a Host that has the disk.
func (d *Disk) Host() host.Host {
	return host.Simulated(machine{Machine: host.Host{}.Machine(), disk: d})
}

// Fail makes operations fail with err, or succeed if it is nil.
func (d *Disk) Fail(err error) { d.fault.Store(new(func() error { return err })) }

// Hang makes operations wait until repair is called.
func (d *Disk) Hang() (repair func()) {
	repaired := make(chan error)
	d.fault.Store(new(func() error { return <-repaired }))
	return func() { close(repaired) }
}

type machine struct {
	host.Machine
	disk *Disk
}

// AccessDisk implements host.Machine.
func (m machine) AccessDisk(op host.DiskOp, _ string) error {
	fault := m.disk.fault.Load()
	if fault == nil || op == host.DiskRead {
		return nil
	}
	return (*fault)()
}
