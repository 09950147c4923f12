package store

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
)

// Options are the settings of a zone, from one proxy_cache_path directive.
type Options struct {
	Name   string // zone name, for messages
	Path   string // cache directory
	Levels []int  // subdirectory name lengths: up to three, each 1 or 2
	// KeysSize is the size of keys_zone in bytes. It limits the number of keys in the index, and separately the bytes
	// used by in-memory entries.
	KeysSize int64
	Inactive time.Duration // an entry unused for this long is removed
	MaxSize  int64         // total file size in bytes; 0 means no limit
	MinFree  int64         // bytes to keep free on the disk; 0 means no limit
	// TempPath is the directory for temporary files. If empty, they are created next to their final path
	// (use_temp_path=off).
	TempPath string
	Manager  BatchLimits // throttles eviction
	Loader   BatchLimits // throttles indexing of existing files
	Purger   BatchLimits // throttles the scan after a prefix purge
	Log      *errorlog.Logger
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
	DefaultInactive  = 10 * time.Minute
	defaultFiles     = 100
	defaultSleep     = 50 * time.Millisecond
	defaultThreshold = 200 * time.Millisecond
)

// keySize is the number of keys_zone bytes per key. nginx documents 8,000 keys per megabyte.
const keySize = 128

// minKeys is the minimum capacity, which keeps a tiny zone useful.
const minKeys = 64

// validate checks the options and fills in defaults.
func (o *Options) validate() error {
	if o.Path == "" || o.KeysSize <= 0 {
		return errors.New("a cache needs a directory and a size for its keys")
	}
	if len(o.Levels) > 3 {
		return fmt.Errorf("cache %q: %d levels of directories, at most 3 are possible", o.Name, len(o.Levels))
	}
	for _, n := range o.Levels {
		if n != 1 && n != 2 {
			return fmt.Errorf("cache %q: a level of %d digits, 1 or 2 are possible", o.Name, n)
		}
	}
	if o.Inactive <= 0 {
		o.Inactive = DefaultInactive
	}
	for _, p := range []*BatchLimits{&o.Manager, &o.Loader, &o.Purger} {
		p.setDefaults()
	}
	return nil
}

func (p *BatchLimits) setDefaults() {
	if p.Files <= 0 {
		p.Files = defaultFiles
	}
	if p.Sleep <= 0 {
		p.Sleep = defaultSleep
	}
	if p.Threshold <= 0 {
		p.Threshold = defaultThreshold
	}
}

// maxKeys returns the capacity of the index.
func (o *Options) maxKeys() int64 { return max(o.KeysSize/keySize, minKeys) }

// formatLevels formats levels as in the configuration, such as "1:2".
func formatLevels(l []int) string {
	var words []string
	for _, n := range l {
		words = append(words, fmt.Sprint(n))
	}
	return strings.Join(words, ":")
}
