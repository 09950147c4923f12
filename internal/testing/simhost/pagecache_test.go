package simhost

import (
	"errors"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/host"
)

func TestPowerCutLosesWhatWasNotSynced(t *testing.T) {
	t.Parallel()
	write := func(h host.Host, name string) error { return h.WriteFile(name, []byte("new"), 0o600) }
	syncFile := func(h host.Host, name string) error {
		f, err := h.Open(name)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	}
	for name, test := range map[string]struct {
		change func(h host.Host, a, b string) error // only the file a exists, with the text "old"
		want   map[string]string
	}{
		"write": {
			change: func(h host.Host, a, _ string) error { return write(h, a) },
			want:   map[string]string{"a": "old"},
		},
		"synced write": {
			change: func(h host.Host, a, _ string) error { return errors.Join(write(h, a), syncFile(h, a)) },
			want:   map[string]string{"a": "new"},
		},
		"synced file without its name": {
			change: func(h host.Host, _, b string) error { return errors.Join(write(h, b), syncFile(h, b)) },
			want:   map[string]string{"a": "old"},
		},
		"synced name without its file": {
			change: func(h host.Host, a, b string) error { return errors.Join(write(h, b), durable.Rename(h, b, a)) },
			want:   map[string]string{"a": ""},
		},
		"removal": {
			change: func(h host.Host, a, _ string) error { return h.Remove(a) },
			want:   map[string]string{"a": "old"},
		},
		"durable replacement": {
			change: func(h host.Host, a, _ string) error { return durable.WriteFile(h, a, []byte("new"), 0o600) },
			want:   map[string]string{"a": "new"},
		},
		"writeback": {
			change: func(h host.Host, a, b string) error {
				err := write(h, b)
				time.Sleep(writebackInterval) // simulated
				return errors.Join(err, write(h, a))
			},
			want: map[string]string{"a": "old", "b": "new"},
		},
		"library": {
			change: func(h host.Host, a, _ string) error {
				db := filepath.Join(filepath.Dir(a), "db")
				return errors.Join(os.WriteFile(db, nil, 0o600), durable.SyncDir(h, filepath.Dir(a)), write(host.Host{}, db))
			},
			want: map[string]string{"a": "old", "db": "new"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			Test(t, func(t *testing.T) {
				dir := t.TempDir()
				a := filepath.Join(dir, "a")
				if err := os.WriteFile(a, []byte("old"), 0o600); err != nil {
					t.Fatal(err)
				}
				m := NewNetwork(t, netip.MustParsePrefix("10.0.0.0/24")).AddMachine()
				cache := Disk{Machine: m, Dir: dir}.AddPageCache("db")
				if err := errors.Join(test.change(m.NewProcess().Host(), a, filepath.Join(dir, "b")), cache.Lose()); err != nil {
					t.Fatal(err)
				}
				if got := readFiles(t, dir); !maps.Equal(got, test.want) {
					t.Errorf("got %q, want %q", got, test.want)
				}
			})
		})
	}
}

func readFiles(t *testing.T, dir string) map[string]string {
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for _, entry := range entries {
		text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			t.Fatal(err)
		}
		files[entry.Name()] = string(text)
	}
	return files
}
