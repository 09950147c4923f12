package host

import (
	"io/fs"
	"os"
)

// File is an open file of a Host. Only the methods that change or sync its contents call Machine.AccessDisk again.
type File struct {
	host Host
	file *os.File // not embedded, because WriteString and ReadFrom would bypass the machine
}

func (h Host) wrapFile(f *os.File, err error) (*File, error) {
	if err != nil {
		return nil, err
	}
	return &File{host: h, file: f}, nil
}

// Write is like os.File.Write.
func (f *File) Write(data []byte) (int, error) {
	if err := f.host.accessDisk(DiskWrite, "write", f.Name()); err != nil {
		return 0, err
	}
	return f.file.Write(data)
}

// WriteAt is like os.File.WriteAt.
func (f *File) WriteAt(data []byte, offset int64) (int, error) {
	if err := f.host.accessDisk(DiskWrite, "write", f.Name()); err != nil {
		return 0, err
	}
	return f.file.WriteAt(data, offset)
}

// Sync is like os.File.Sync.
func (f *File) Sync() error {
	if err := f.host.accessDisk(DiskWrite, "sync", f.Name()); err != nil {
		return err
	}
	return f.host.Machine().Sync(f.file)
}

// Truncate is like os.File.Truncate.
func (f *File) Truncate(size int64) error {
	if err := f.host.accessDisk(DiskChange, "truncate", f.Name()); err != nil {
		return err
	}
	return f.file.Truncate(size)
}

// Read is like os.File.Read.
func (f *File) Read(data []byte) (int, error) { return f.file.Read(data) }

// Seek is like os.File.Seek.
func (f *File) Seek(offset int64, whence int) (int64, error) { return f.file.Seek(offset, whence) }

// Stat is like os.File.Stat.
func (f *File) Stat() (fs.FileInfo, error) { return f.file.Stat() }

// Chmod is like os.File.Chmod.
func (f *File) Chmod(mode fs.FileMode) error { return f.file.Chmod(mode) }

// Chown is like os.File.Chown.
func (f *File) Chown(uid, gid int) error { return f.file.Chown(uid, gid) }

// Name is like os.File.Name.
func (f *File) Name() string { return f.file.Name() }

// Fd is like os.File.Fd.
func (f *File) Fd() uintptr { return f.file.Fd() }

// Close is like os.File.Close.
func (f *File) Close() error { return f.file.Close() }
