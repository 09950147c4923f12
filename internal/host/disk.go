package host

// DiskOp is a kind of file operation. The kinds differ in the faults that affect them.
type DiskOp int

// The kinds of file operations.
const (
	DiskRead   DiskOp = iota // opening for reading, listing, or reading
	DiskWrite                // creating, writing or syncing, which needs free space
	DiskChange               // opening for writing, renaming, truncating or removing, which needs none
)

// AccessDisk must precede an operation of a library that uses its files directly. The operation must fail with its error.
func (h Host) AccessDisk(op DiskOp, path string) error { return h.Machine().AccessDisk(op, path) }
