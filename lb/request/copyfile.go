package request

import (
	"io"
	"os"
)

// CopyFile writes n bytes of f, starting at offset, to out, using buf as the buffer.
func CopyFile(out ResponseWriter, f *os.File, offset, n int64, buf []byte) error {
	for n > 0 {
		m, err := f.ReadAt(buf[:min(n, int64(len(buf)))], offset)
		if m == 0 {
			if err == nil || err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
		if err := out.Write(buf[:m]); err != nil {
			return err
		}
		offset, n = offset+int64(m), n-int64(m)
	}
	return nil
}
