package devpath

import "testing"

func TestSharedMemoryHoldsFiles(t *testing.T) {
	for path, want := range map[string]bool{"/dev/null": true, "/dev/fd/1": true, "/dev/shm": false, "/dev/shm/weir.pid": false, "/devel/x": false} {
		if got := IsDevice(path); got != want {
			t.Errorf("IsDevice(%q) = %v", path, got)
		}
	}
}
