package privsep

import (
	"os"
	"syscall"

	"github.com/weir-lb/weir/lb/tlsconfig"
)

// FileVersion returns the tlsconfig.FileVersion of a file, through the privileged process if access is denied and the
// configuration names it.
func (c *Client) FileVersion(name string) (string, error) {
	version, err := tlsconfig.StatFileVersion(name)
	if !c.shouldRetryPrivileged(err) {
		return version, err
	}
	text, _, err := c.requestConfiguredFile(err, opFileVersion, name)
	return string(text), err
}

// fileVersion serves opFileVersion. Like safeOpen, it follows no symbolic link out of a directory that the worker user
// can write.
func (s *privilegedServer) fileVersion(inv *privilegedResources, item uint32) ([]byte, error) {
	if int(item) >= len(inv.files) || inv.files[item].forWriting {
		return nil, syscall.EINVAL
	}
	stat := os.Stat
	path := inv.files[item].path
	if s.account != nil {
		dir, rest, err := s.account.findWorkerWritableParent(path)
		if err != nil {
			return nil, err
		}
		if dir != "" {
			root, err := os.OpenRoot(dir)
			if err != nil {
				return nil, err
			}
			defer root.Close()
			stat = root.Stat
			path = rest
		}
	}
	info, err := stat(path)
	if err != nil {
		return nil, err
	}
	return []byte(tlsconfig.FileVersion(info)), nil
}
