// Package devpath tells devices from files by their paths, which need not exist on this machine.
package devpath

import "strings"

// IsDevice reports whether an absolute path names a device, such as /dev/null. /dev/shm holds ordinary files.
func IsDevice(path string) bool {
	return strings.HasPrefix(path, "/dev/") && !strings.HasPrefix(path+"/", "/dev/shm/")
}
