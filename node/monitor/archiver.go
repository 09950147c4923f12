package monitor

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

const (
	// archiveDelay is how long after the start of a second the archive is saved and copied. The observer has updated it by then.
	archiveDelay = 100 * time.Millisecond
	// saveRetryInterval is the time between attempts to use a disk that fails.
	saveRetryInterval = 10 * time.Second
	// finalSaveTimeout is how long a shutdown or an upgrade waits for the disk.
	finalSaveTimeout = time.Second
	// archiveExpiryInterval is how often expired statistics are dropped.
	archiveExpiryInterval = time.Minute
)

// archiver passes this node's totals and events to the archive, and keeps the archive on disk.
type archiver struct {
	env        *admin.Env
	cluster    clusterAPI
	history    *history.History
	archive    *history.Archive
	firstStart bool

	// provisional is set while the upgrade that started this process can be rolled back. Nothing is archived until then,
	// because the old process would record the same requests again, in another second.
	provisional atomic.Bool

	archivedUntil int64     // used only by update
	lastExpiry    time.Time // used only by update

	fileMu  task.SlowMutex         // held while the file is in use; on a hung disk that outlasts the controller
	failure atomic.Pointer[string] // why the archive is not being saved, or nil
}

// update passes what the observer has recorded to the archive.
func (a *archiver) update() {
	if a.provisional.Load() || a.cluster.Context().Err() != nil {
		return
	}
	origin := history.Origin{ID: string(a.cluster.SelfID()), Name: a.env.SelfName()}
	if a.firstStart {
		origin.FirstStart = a.history.Recorded().Start
	}
	x := a.history.Excerpt(origin, a.archivedUntil)
	if len(x.Recorded) == 0 {
		return
	}
	a.archive.Merge(x)
	a.archivedUntil = x.Recorded.End()
	if now := time.Now().Round(0); now.Sub(a.lastExpiry).Abs() > archiveExpiryInterval {
		a.archive.Expire(now)
		a.lastExpiry = now
	}
}

// run keeps the archive on disk until ctx is done. It returns soon after that, even if the disk hangs.
func (a *archiver) run(ctx context.Context) {
	dir := a.env.DataDir()
	if dir == "" {
		return
	}
	const name = "statistics file"
	done := durable.Start(a.env.Tasks, name, func() error {
		a.env.Tasks.Loop(ctx.Done(), name, func() { a.maintainFile(ctx, &history.File{Host: a.env.Host, Dir: dir, Archive: a.archive}) })
		return nil
	})
	<-ctx.Done()
	_ = durable.Wait(done, finalSaveTimeout) // only the latest statistics are lost
}

// maintainFile loads the file, and then saves to it once a second and when ctx is done.
func (a *archiver) maintainFile(ctx context.Context, file *history.File) {
	a.fileMu.Lock()
	defer a.fileMu.Unlock()
	if ctx.Err() != nil || !a.load(ctx, file) {
		return
	}
	var lastFailure time.Time
	for running := true; running; {
		running = awaitNextSecond(ctx, archiveDelay)
		if running && time.Since(lastFailure) < saveRetryInterval {
			continue
		}
		err := file.Save()
		a.setFailure(file, err)
		if err != nil {
			lastFailure = time.Now()
		}
	}
}

// load retries until the file is loaded, and reports whether it may be written.
func (a *archiver) load(ctx context.Context, file *history.File) bool {
	for {
		err := file.Load()
		a.archive.Expire(time.Now())
		if errors.Is(err, history.ErrCorrupt) {
			a.env.Log.Logf(errorlog.Warn, 0, "some statistics and events in %q are lost: %v", file.Path(), err)
			err = nil
		}
		a.setFailure(file, err)
		if err == nil || errors.Is(err, durable.ErrNewerFormat) {
			return err == nil && ctx.Err() == nil
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(saveRetryInterval):
		}
	}
}

// setFailure records the result of using the file, and logs the first of a series of errors.
func (a *archiver) setFailure(file *history.File, err error) {
	if err == nil {
		a.failure.Store(nil)
		return
	}
	cause := durable.Cause(err)
	previous := a.failure.Swap(&cause)
	if previous == nil {
		a.env.Log.Logf(errorlog.Warn, 0, "cannot save statistics and events in %q: %s", file.Path(), cause)
	}
}

// Problems implements admin.Feature.
func (svc *Service) Problems() (list []admin.Problem) {
	name := svc.env.SelfName()
	if cause := svc.archiver.failure.Load(); cause != nil {
		list = append(list, problemKinds.New(KindStatisticsNotSaved, name, "node "+name+" cannot save its statistics and events", *cause))
	}
	for _, file := range svc.env.Files.Failures() {
		list = append(list, problemKinds.New(KindFileNotSaved, name, "node "+name+" cannot save "+file.Name, file.Cause, file.Name))
	}
	return list
}

// UpgradeCommitted tells the Service that the upgrade that started this process can no longer be rolled back.
func (svc *Service) UpgradeCommitted() { svc.archiver.provisional.Store(false) }

// awaitNextSecond waits until offset after the start of a second. It returns false if ctx is done first.
func awaitNextSecond(ctx context.Context, offset time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(time.Until(time.Now().Add(-offset).Truncate(time.Second).Add(time.Second + offset))):
		return true
	}
}
