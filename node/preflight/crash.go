package preflight

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

// CrashGuard remembers the versions during whose load the serving process died, so that the node does not die of them again
// after every restart. It is safe for concurrent use.
//
// Its markers are empty files in the data directory, which a full disk still admits:
//
//	config-loading.VERSION.ROLLOUT.BOOT  exists during a load
//	config-crashed.VERSION.ROLLOUT       replaces it at the next start
//
// The parts are hashes of the version's digest, of the ID of the rollout that was validating it, and of the kernel's boot ID.
// A load that a reboot or a power loss has interrupted is no crash, so the markers need no fsync.
type CrashGuard struct {
	// Host has the data directory. It may be set before Open.
	Host host.Host

	dir, boot string
	log       *errorlog.Logger
	tasks     *task.Supervisor

	mu        task.SlowMutex
	crashes   map[string]string // the hash of the rollout, by that of the version
	loading   string            // the marker of the load in progress, or ""
	closed    bool
	lastWrite <-chan error // closed when the latest change of the markers has ended; may be nil
}

const (
	loadingMarker = "config-loading"
	crashedMarker = "config-crashed"
	// markerTimeout keeps a hung disk from blocking a load or a shutdown.
	markerTimeout = time.Second
)

// ErrCrashed means that the node has died while it was loading the version.
var ErrCrashed = errors.New("this node crashed or was killed while loading this version, and does not load it again by itself; " +
	`to retry, run "weir -s reload" on the node, or use --force with "weir config apply" or "rollback"`)

// NewCrashGuard returns a CrashGuard that records nothing until Open.
func NewCrashGuard(log *errorlog.Logger, tasks *task.Supervisor) *CrashGuard {
	return &CrashGuard{log: log, tasks: tasks, crashes: map[string]string{}}
}

// Open reads the markers in a data directory that this process holds.
func (g *CrashGuard) Open(dir string) {
	g.open(dir, g.Host.Machine().BootID()) // without an ID, a reboot during a load counts as a crash
}

func (g *CrashGuard) open(dir, bootID string) {
	entries, err := g.Host.ReadDir(dir)
	g.warn(err)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dir = dir
	g.boot = shortHash(bootID)
	for _, e := range entries {
		switch parts := strings.Split(e.Name(), "."); {
		case len(parts) == 3 && parts[0] == crashedMarker:
			g.crashes[parts[1]] = parts[2]
		case len(parts) != 4 || parts[0] != loadingMarker:
		case parts[3] != g.boot:
			g.remove(g.path(parts...))
		default:
			g.log.Logf(errorlog.Alert, 0, "the previous process crashed or was killed while loading a version of the shared configuration; "+
				`that version is not loaded again until "weir -s reload"`)
			g.crashes[parts[1]] = parts[2]
			g.write(func() error { return g.Host.Rename(g.path(parts...), g.path(crashedMarker, parts[1], parts[2])) })
		}
	}
}

// Check returns ErrCrashed if the node has crashed while loading the version with this digest.
func (g *CrashGuard) Check(digest string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, crashed := g.crashes[shortHash(digest)]; crashed {
		return ErrCrashed
	}
	return nil
}

// Retry forgets the crash of a version, unless it happened in this very rollout, which would otherwise repeat it forever.
func (g *CrashGuard) Retry(digest, rolloutID string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	version := shortHash(digest)
	if rollout, crashed := g.crashes[version]; crashed && rollout != shortHash(rolloutID) {
		g.forget(version)
	}
}

// RetryAll forgets all crashes.
func (g *CrashGuard) RetryAll() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for version := range g.crashes {
		g.forget(version)
	}
}

func (g *CrashGuard) forget(version string) {
	g.remove(g.path(crashedMarker, version, g.crashes[version]))
	g.remove(g.path(loadingMarker, version, g.crashes[version], g.boot)) // in case it could not be renamed
	delete(g.crashes, version)
}

// BeginLoad records that the serving process starts to load a version. rolloutID is empty for an activation.
func (g *CrashGuard) BeginLoad(digest, rolloutID string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || g.dir == "" {
		return
	}
	marker := g.path(loadingMarker, shortHash(digest), shortHash(rolloutID), g.boot)
	g.loading = marker
	g.write(func() error { return g.Host.WriteFile(marker, nil, 0o600) })
}

// EndLoad records that the process has survived the load in progress, if there is one.
func (g *CrashGuard) EndLoad() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.loading != "" {
		g.remove(g.loading)
		g.loading = ""
	}
}

// Close records that the process exits on purpose, even if it is loading a version.
func (g *CrashGuard) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.EndLoad()
}

func (g *CrashGuard) path(parts ...string) string {
	return filepath.Join(g.dir, strings.Join(parts, "."))
}

func (g *CrashGuard) remove(marker string) { g.write(func() error { return g.Host.Remove(marker) }) }

// write runs change after all earlier ones, and waits for it up to markerTimeout. The caller holds mu.
func (g *CrashGuard) write(change func() error) {
	previous := g.lastWrite
	g.lastWrite = durable.Start(g.tasks, "crash marker", func() error {
		if previous != nil {
			<-previous
		}
		g.warn(change())
		return nil
	})
	_ = durable.Wait(g.lastWrite, markerTimeout) // a late change logs its own error
}

func (g *CrashGuard) warn(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		g.log.Logf(errorlog.Warn, 0, "cannot keep track of crashes while loading the shared configuration: %v", err)
	}
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:8])
}
