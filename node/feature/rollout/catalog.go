package rollout

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/store"
)

const (
	catalogKey      = "config/state"
	formatVersion   = 1
	maxVersions     = 20
	maxRolloutsKept = 5 // number of recent rollouts kept, so that the CLI can read the result of a finished one
)

// versionCatalog is the replicated state of the shared configuration. Its JSON form is a stored format.
type versionCatalog struct {
	Current    int             `json:"current"`
	LastNumber int             `json:"last_number"`
	Versions   []storedVersion `json:"versions"` // newest first
	Rollouts   []storedRollout `json:"rollouts"` // newest first; only the first can be in progress
	// SecretRequests are the latest changes of secrets, oldest first, so that a repeated request changes nothing.
	SecretRequests []secretRequest `json:"secret_requests,omitempty"`
	// OlderRequestIDs are the requests that earlier rollouts than those have answered, newest first.
	OlderRequestIDs []string `json:"older_request_ids,omitempty"`

	revision    uint64        // set by readCatalog
	otherWrites []store.Write // what updateCatalog commits together with the catalog
}

type storedVersion struct {
	Version
	Digest   string   `json:"digest"`   // hash of the version's files; see bundle.Bundle.Digest
	Manifest []string `json:"manifest"` // hashes of the stored chunks that together hold this configuration version's file list
}

// versionID identifies a version of the shared configuration. Its number alone does not, because restoring a backup
// resets the numbers.
type versionID struct {
	Number int    `json:"number"`
	Digest string `json:"digest"`
}

func (v *storedVersion) id() versionID {
	if v == nil {
		return versionID{}
	}
	return versionID{v.Number, v.Digest}
}

type storedRollout struct {
	Rollout
	Candidate  storedVersion `json:"candidate"`
	UploaderID string        `json:"uploader_id,omitempty"` // the node that uploads the version's files to the store
	CanaryID   string        `json:"canary_id,omitempty"`
	ReadyIDs   []string      `json:"ready_ids,omitempty"` // the nodes that were ready when they validated the version
	AbortID    string        `json:"abort_id,omitempty"`  // the ID of the request that aborted the rollout
	Force      bool          `json:"force,omitempty"`     // see ApplyRequest
	// JoinedIDs are the IDs of further rollback requests that have this rollout as their result.
	JoinedIDs []string  `json:"joined_ids,omitempty"`
	Ended     time.Time `json:"ended,omitzero"`
}

// answers reports whether r is the result of the request with the given ID.
func (r *storedRollout) answers(requestID string) bool {
	return r.ID == requestID || (r.AbortID == requestID && requestID != "") || slices.Contains(r.JoinedIDs, requestID)
}

var catalogDocument = store.Document[versionCatalog]{
	Key:             catalogKey,
	Version:         formatVersion,
	Encrypt:         true,
	IncludeInBackup: true,
	Migrate:         (*versionCatalog).markRollbacks,
	WrapError: func(_ string, err error) error {
		if version, ok := store.NewerVersion(err); ok {
			err = fmt.Errorf("the stored catalog of shared configurations has format version %d, "+
				"but this binary supports only up to %d; upgrade this node", version, formatVersion)
		}
		return fmt.Errorf("read the shared configuration: %w", err)
	},
}

func readCatalog(s *store.Store) (*versionCatalog, error) {
	c, revision, err := catalogDocument.Read(s)
	if err != nil {
		return nil, err
	}
	c.revision = revision
	return &c, nil
}

// decodedCatalog is a catalog with its stored form.
type decodedCatalog struct {
	catalog *versionCatalog
	data    []byte
}

// sharedCatalog is like readCatalog, but its result must not be modified. It is for periodic work: decoding the catalog each time was a
// third of the CPU time of the simulated scenario matrix.
func (s *Service) sharedCatalog() (*versionCatalog, error) {
	data, revision := s.Store.Stored(catalogDocument.Key)
	last := s.decodedCatalog.Load()
	isUnchanged := last != nil && last.catalog.revision == revision && bytes.Equal(last.data, data) // a recovery can repeat a revision
	if isUnchanged {
		return last.catalog, nil
	}
	c, err := readCatalog(s.Store)
	if err == nil && c.revision == revision {
		s.decodedCatalog.Store(&decodedCatalog{catalog: c, data: data})
	}
	return c, err
}

// commit writes c, and any other documents, unless the catalog has changed since readCatalog returned c.
func (c *versionCatalog) commit(ctx context.Context, s *store.Store, other ...store.Write) error {
	_, err := s.Write(ctx, append(other, catalogDocument.Put(c).If(c.revision))...)
	return err
}

// updateCatalog applies change to the latest catalog and commits it; see store.Document.Update.
func updateCatalog(ctx context.Context, s *store.Store, change func(*versionCatalog) error) (*versionCatalog, error) {
	c, err := catalogDocument.Update(ctx, s, func(c *versionCatalog) ([]store.Write, error) {
		err := change(c)
		return c.otherWrites, err
	})
	return &c, err
}

// version returns the stored configuration version with the given number, or nil.
func (c *versionCatalog) version(number int) *storedVersion {
	if i := slices.IndexFunc(c.Versions, func(v storedVersion) bool { return v.Number == number }); i >= 0 {
		return &c.Versions[i]
	}
	return nil
}

// rollout returns the recent rollout that was started, aborted or joined by the request with the given ID, or nil.
func (c *versionCatalog) rollout(id string) *storedRollout {
	if i := slices.IndexFunc(c.Rollouts, func(r storedRollout) bool { return r.answers(id) }); i >= 0 {
		return &c.Rollouts[i]
	}
	return nil
}

// runningRollout returns the rollout in progress, or nil.
func (c *versionCatalog) runningRollout() *storedRollout {
	if len(c.Rollouts) == 0 || c.Rollouts[0].Phase.IsFinal() {
		return nil
	}
	return &c.Rollouts[0]
}

// latestRollout returns the latest rollout that is not a finished dry run, or nil.
func (c *versionCatalog) latestRollout() *storedRollout {
	if i := slices.IndexFunc(c.Rollouts, func(r storedRollout) bool { return !r.DryRun || !r.Phase.IsFinal() }); i >= 0 {
		return &c.Rollouts[i]
	}
	return nil
}

// targetVersion returns the configuration version that a node must run, or nil if there is none.
func (c *versionCatalog) targetVersion(nodeID string) *storedVersion {
	if r := c.runningRollout(); r != nil && (r.Phase == Activating || (r.Phase == WatchingCanary && r.CanaryID == nodeID)) {
		return &r.Candidate
	}
	return c.version(c.Current)
}

// beginRollout makes r the rollout in progress.
func (c *versionCatalog) beginRollout(r storedRollout) {
	r.Previous = c.Current
	kept := min(len(c.Rollouts), maxRolloutsKept-1)
	c.rememberRequests(c.Rollouts[kept:])
	c.Rollouts = slices.Insert(c.Rollouts[:kept], 0, r)
}

// advanceRollout replaces the rollout in progress with r, which is in the next phase, and updates the state of the
// configuration version being rolled out.
func (c *versionCatalog) advanceRollout(r storedRollout) {
	if r.Version == 0 && (r.Phase == WatchingCanary || r.Phase == Activating) {
		c.LastNumber++
		r.Version = c.LastNumber
		r.Candidate.Number = c.LastNumber
		r.Candidate.Previous = c.Current
		c.Versions = slices.Insert(c.Versions, 0, r.Candidate)
	}
	if r.Phase.IsFinal() {
		r.Ended = time.Now().UTC().Truncate(time.Millisecond)
	}
	c.Rollouts[0] = r
	v := c.version(r.Version)
	switch r.Phase {
	case WatchingCanary, Activating:
		v.State = VersionRollingOut
		v.Failure = ""
	case RollingBack:
		v.State = VersionRolledBack
		v.Failure = r.Failure
	case Done:
		if old := c.version(c.Current); old != nil {
			old.State = VersionSuperseded
		}
		v.State = VersionCurrent
		c.Current = r.Version
	}
	if r.Phase.IsFinal() {
		c.dropOldVersions(c.isRedundant)
		c.dropOldVersions(func(*storedVersion) bool { return true })
	}
}

// isRedundant reports whether v changed only a secret and is of no use to a rollback. Such versions are dropped first, so that
// regular changes of secrets do not push the earlier files out of the history.
func (c *versionCatalog) isRedundant(v *storedVersion) bool {
	returnsToV := func(later storedVersion) bool { return later.Secret == "" && later.Previous == v.Number }
	return v.Secret != "" && v.Number != c.LastNumber && !slices.ContainsFunc(c.Versions, returnsToV)
}

// dropOldVersions deletes the oldest versions that mayDrop accepts, while there are too many. The current one stays.
func (c *versionCatalog) dropOldVersions(mayDrop func(*storedVersion) bool) {
	for i := len(c.Versions) - 1; i >= 0 && len(c.Versions) > maxVersions; i-- {
		if c.Versions[i].Number != c.Current && mayDrop(&c.Versions[i]) {
			c.Versions = slices.Delete(c.Versions, i, i+1)
		}
	}
}
