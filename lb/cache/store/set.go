package store

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
)

// ZoneSet holds the zones of one balancer, keyed by directory, so that they survive reloads. The zero value is ready to
// use, and a ZoneSet is safe for concurrent use.
type ZoneSet struct {
	mu             sync.Mutex
	zones          map[string]*Zone
	evictionPaused atomic.Bool
}

// Open returns the zone for a directory, creating it if needed. It touches no files and does not change a zone in use;
// Start does that when the configuration is applied. Each Open must be matched by a Close.
//
// A configuration that gets the same zone for two names is invalid. Open fails if the directory is in use with
// different levels, because existing files could not be found.
func (s *ZoneSet) Open(o Options) (*Zone, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	id := canonicalPath(o.Path)
	s.mu.Lock()
	defer s.mu.Unlock()
	z := s.zones[id]
	if z == nil {
		z = newZone(o)
		z.zoneSet = s
		z.canonicalDir = id
		if s.zones == nil {
			s.zones = map[string]*Zone{}
		}
		s.zones[id] = z
	} else if was := z.dirLevels; !slices.Equal(was, o.DirLevels) {
		return nil, fmt.Errorf("cache %q had previously different levels: %q", o.Name, formatLevels(was))
	}
	z.refs++
	return z, nil
}

// PauseEviction leaves eviction to another process that shares the directories, since this one cannot see which entries
// that process uses. Pass false to resume.
func (s *ZoneSet) PauseEviction(on bool) {
	s.evictionPaused.Store(on)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, z := range s.zones {
		select {
		case z.background.wakeManager <- struct{}{}:
		default: // a wakeup is already pending
		}
	}
}

// canonicalPath resolves the symbolic links in path, as far as it exists.
func canonicalPath(path string) string {
	path = filepath.Clean(path)
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		return filepath.Join(dir, filepath.Base(path))
	}
	return path
}

// Close releases the reference obtained by Open. The last Close stops the zone's background work. Files still in use
// are closed when their entries are released.
func (z *Zone) Close() {
	s := z.zoneSet
	s.mu.Lock()
	z.refs--
	last := z.refs == 0
	if last {
		delete(s.zones, z.canonicalDir)
	}
	s.mu.Unlock()
	if last {
		z.shutdown()
	}
}
