package store

import (
	"cmp"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// appendKeyDir appends the directory of a key's file, down to the given levels. The subdirectory names are taken from
// the end of the file name, working backwards.
func (z *Zone) appendKeyDir(dst []byte, key *Key, levels []int) []byte {
	var name [2 * len(key)]byte
	end := hex.Encode(name[:], key[:])
	dst = append(dst, z.path...)
	for _, n := range levels {
		dst = append(append(dst, '/'), name[end-n:end]...)
		end -= n
	}
	return dst
}

func (z *Zone) appendFilePath(dst []byte, key *Key) []byte {
	dst = z.appendKeyDir(dst, key, z.dirLevels)
	return hex.AppendEncode(append(dst, '/'), key[:])
}

// PathOf returns the path of the file for a key text, whether or not it exists.
func (z *Zone) PathOf(keyText []byte) string { return z.filePath(KeyOf(keyText)) }

func (z *Zone) filePath(key Key) string {
	var buf [256]byte
	return string(z.appendFilePath(buf[:0], &key))
}

// makeDir creates a directory unless it exists.
func (z *Zone) makeDir(path string) error {
	if err := z.fsys.Mkdir(path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// makeZoneDirs creates the zone's directory and that for temporary files. It does not create the parent of the former,
// whose absence may mean that the cache disk is not mounted.
func (z *Zone) makeZoneDirs() error {
	err := z.makeDir(z.path)
	if temp := z.conf.Load().TempPath; temp != "" {
		return cmp.Or(err, z.fsys.MkdirAll(temp))
	}
	return err
}

// retryAfterCreatingDirs runs op. If the key's directories are missing, it creates them and retries.
func (z *Zone) retryAfterCreatingDirs(key Key, op func() error) error {
	if err := op(); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := z.makeZoneDirs(); err != nil {
		return err
	}
	for i := range z.dirLevels {
		if err := z.makeDir(string(z.appendKeyDir(nil, &key, z.dirLevels[:i+1]))); err != nil {
			return err
		}
	}
	return op()
}

// fileFingerprint hashes a file's identity, size and modification time to detect changes. It never returns 0.
func fileFingerprint(info fs.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return statFingerprint(st)
	}
	return hashWithSeed(uint64(info.Size()), uint64(info.ModTime().UnixNano())) | 1
}

// statFingerprint is like fileFingerprint but does not allocate.
func statFingerprint(st *syscall.Stat_t) uint64 {
	x := hashWithSeed(uint64(st.Size), st.Ino^st.Dev<<48)
	return hashWithSeed(x, uint64(st.Mtim.Nano())) | 1
}

// headerReadSize is the size of the first read from a file. It usually covers the whole header.
const headerReadSize = 4096

// readHeader reads and verifies a file's header. The caller owns the result.
func readHeader(f *os.File, size int64) (fileHeader, error) {
	buf := make([]byte, min(headerReadSize, size))
	if _, err := f.ReadAt(buf, 0); err != nil && err != io.EOF {
		return fileHeader{}, err
	}
	p, err := parsePrologue(buf)
	if err != nil {
		return fileHeader{}, err
	}
	if int64(p.bodyOffset) > size {
		return fileHeader{}, errSizeMismatch
	}
	if have := len(buf); p.bodyOffset > have {
		buf = append(make([]byte, 0, p.bodyOffset), buf...)[:p.bodyOffset]
		if _, err := f.ReadAt(buf[have:], int64(have)); err != nil && err != io.EOF {
			return fileHeader{}, err
		}
	}
	h, err := parseHeader(buf)
	if err != nil {
		return h, err
	}
	if h.bodyOffset+h.bodyLen != size {
		return h, errSizeMismatch
	}
	h.keyText = append([]byte(nil), h.keyText...)
	h.meta.cloneSlices() // copy the metadata, so that it does not keep the whole read buffer alive
	return h, nil
}

// verifyBody checks the body against its checksum, using buf as scratch space.
func verifyBody(f *os.File, h *fileHeader, buf []byte) error {
	sum := uint32(0)
	for at, left := h.bodyOffset, h.bodyLen; left > 0; {
		n, err := f.ReadAt(buf[:min(left, int64(len(buf)))], at)
		if n == 0 {
			if err == io.EOF {
				return errSizeMismatch
			}
			return err
		}
		sum = crc32.Update(sum, castagnoli(), buf[:n])
		at = at + int64(n)
		left = left - int64(n)
	}
	if sum != h.bodyChecksum {
		return errBodyChecksum
	}
	return nil
}

// isCorruption reports whether err means a corrupt cache file rather than a possibly transient disk error.
func isCorruption(err error) bool {
	return errors.Is(err, errCorruptHeader) || errors.Is(err, errSizeMismatch) || errors.Is(err, errBodyChecksum)
}

// isCacheFile reports whether path exists and starts like a weir cache file.
func (z *Zone) isCacheFile(path string) (bool, error) {
	f, err := z.fsys.Open(path)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return false, err
	}
	defer func() { _ = f.Close() }() // the file was only read, so a Close error does not matter
	var first [len(magic)]byte
	n, err := f.ReadAt(first[:], 0)
	switch {
	case errors.Is(err, syscall.EISDIR):
		return false, nil
	case err != nil && err != io.EOF:
		return false, err
	}
	return hasCacheMagic(first[:n]), nil
}
