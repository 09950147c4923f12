package node

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestAvailableMemory(t *testing.T) {
	t.Parallel()
	const group = "sys/fs/cgroup/"
	tests := []struct {
		files     map[string]string
		want      int64
		limitedBy string
	}{
		{files: map[string]string{group + "memory.max": "max\n"}, want: 8 << 10, limitedBy: "machine"},
		{
			files: map[string]string{
				"proc/self/cgroup":         "0::/a/b\n",
				group + "a/memory.max":     "4000\n",
				group + "a/memory.current": "3000\n",
				group + "a/memory.stat":    "anon 2400\ninactive_file 500\nactive_file 100\n",
				group + "a/b/memory.max":   "3000\n",
			},
			want:      1600,
			limitedBy: "control group",
		},
		{
			files: map[string]string{
				group + "memory/memory.limit_in_bytes": "4000\n",
				group + "memory/memory.usage_in_bytes": "3000\n",
				group + "memory/memory.stat":           "inactive_file 1\ntotal_inactive_file 500\n",
			},
			want:      1500,
			limitedBy: "control group",
		},
		{files: map[string]string{group + "memory.high": "10\n", group + "memory.current": "20\n"}, want: 0, limitedBy: "control group"},
		{
			files: map[string]string{
				"proc/self/limits": "Max data size     unlimited  unlimited  bytes\nMax address space   4096  unlimited  bytes\n",
				"proc/self/status": "VmSize:\t 3 kB\n",
			},
			want:      1024,
			limitedBy: "RLIMIT_AS",
		},
	}
	for _, tt := range tests {
		files := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal: 99 kB\nMemAvailable:  8 kB\n")}}
		for name, text := range tt.files {
			files[name] = &fstest.MapFile{Data: []byte(text)}
		}
		got := availableMemory(func(name string) ([]byte, error) { return files.ReadFile(name[1:]) })
		if got.Bytes != tt.want || !strings.Contains(got.LimitedBy, tt.limitedBy) {
			t.Errorf("%v: got %+v, want %d", tt.files, got, tt.want)
		}
	}
}
