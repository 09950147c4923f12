package simhost

import (
	"syscall"
	"time"
)

// Disk is the disk that holds one directory of a machine. Each of its faults returns the function that repairs it.
type Disk struct {
	Machine *Machine
	Dir     string
}

// Fill uses up all free space.
func (d Disk) Fill() (repair func()) {
	return d.Machine.Inject(Fault{Calls: DiskWrite, Path: d.Dir, Err: syscall.ENOSPC})
}

// MakeReadOnly makes every change fail.
func (d Disk) MakeReadOnly() (repair func()) {
	return d.Machine.Inject(Fault{Calls: DiskWrite | DiskChange, Path: d.Dir, Err: syscall.EROFS})
}

// Hang blocks every change.
func (d Disk) Hang() (repair func()) {
	return d.Machine.Inject(Fault{Calls: DiskWrite | DiskChange, Path: d.Dir, Hang: true})
}

// Slow delays every write and sync.
func (d Disk) Slow(delay time.Duration) (repair func()) {
	return d.Machine.Inject(Fault{Calls: DiskWrite, Path: d.Dir, Delay: delay})
}
