package store

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
)

// Options are the settings of a zone, from one proxy_cache_path directive.
type Options struct {
	Name      string // zone name, for messages
	Path      string // cache directory
	DirLevels []int  // subdirectory name lengths: up to three, each 1 or 2
	// KeysZoneSize is the size of keys_zone in bytes. It limits the number of keys in the index, and separately the bytes
	// used by in-memory entries.
	KeysZoneSize    int64
	InactiveTimeout time.Duration // an entry unused for this long is removed
	MaxSize         int64         // total file size in bytes; 0 means no limit
	MinFree         int64         // bytes to keep free on the disk; 0 means no limit
	// TempPath is the directory for temporary files. If empty, they are created next to their final path
	// (use_temp_path=off).
	TempPath      string
	ManagerLimits BatchLimits // throttles eviction
	LoaderLimits  BatchLimits // throttles indexing of existing files
	PurgerLimits  BatchLimits // throttles the scan after a prefix purge
	Log           *errorlog.Logger
	Tasks         *task.Supervisor // may be nil
}

// BatchLimits throttles background work. A batch ends after Files files or when Threshold has elapsed, and the next
// starts after Sleep.
type BatchLimits struct {
	Files     int
	Sleep     time.Duration
	Threshold time.Duration
}

// nginx's defaults for proxy_cache_path.
const (
	DefaultInactiveTimeout = 10 * time.Minute
	defaultBatchFiles      = 100
	defaultBatchSleep      = 50 * time.Millisecond
	defaultBatchThreshold  = 200 * time.Millisecond
)

// zoneBytesPerKey is the number of keys_zone bytes per key. nginx documents 8,000 keys per megabyte.
const zoneBytesPerKey = 128

// minKeyCapacity is the minimum number of keys that a zone's index holds, which keeps a tiny keys_zone useful.
const minKeyCapacity = 64

// validate checks the options and fills in defaults.
func (o *Options) validate() error {
	if o.Path == "" || o.KeysZoneSize <= 0 {
		return errors.New("cache requires a path and a keys_zone size")
	}
	if len(o.DirLevels) > 3 {
		return fmt.Errorf("cache %q: %d directory levels, the maximum is 3", o.Name, len(o.DirLevels))
	}
	for _, n := range o.DirLevels {
		if n != 1 && n != 2 {
			return fmt.Errorf("cache %q: invalid directory level %d, want 1 or 2", o.Name, n)
		}
	}
	if o.InactiveTimeout <= 0 {
		o.InactiveTimeout = DefaultInactiveTimeout
	}
	for _, p := range []*BatchLimits{&o.ManagerLimits, &o.LoaderLimits, &o.PurgerLimits} {
		p.setDefaults()
	}
	return nil
}

func (p *BatchLimits) setDefaults() {
	if p.Files <= 0 {
		p.Files = defaultBatchFiles
	}
	if p.Sleep <= 0 {
		p.Sleep = defaultBatchSleep
	}
	if p.Threshold <= 0 {
		p.Threshold = defaultBatchThreshold
	}
}

func (o *Options) maxKeys() int64 { return max(o.KeysZoneSize/zoneBytesPerKey, minKeyCapacity) }

// formatLevels formats levels as in the configuration, such as "1:2".
func formatLevels(l []int) string {
	var words []string
	for _, n := range l {
		words = append(words, fmt.Sprint(n))
	}
	return strings.Join(words, ":")
}
