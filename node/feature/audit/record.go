package audit

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

const (
	// longWait is how long a caller waits for its entry to be saved. shortWait applies to process control and recovery, which must
	// not be delayed, and when the other nodes are known to be failing.
	longWait  = time.Second
	shortWait = 200 * time.Millisecond

	// retryWindow is how long a request ID identifies a request; see consensus/state/result.go.
	retryWindow = 10 * time.Minute
	// resolveWindow is how long after an action its unknown outcome is looked up. It exceeds the longest rollout.
	resolveWindow = 2 * time.Hour
	// handlerTime is how long the node that handles an action has to report the outcome, before the others look it up.
	handlerTime = 10 * time.Second
)

// Record implements admin.Auditor.
func (s *Service) Record(a admin.Action) {
	r := s.newRecord(&a)
	s.mu.Lock()
	if r.Outcome == admin.Refused {
		r = s.addRefusal(r, a.Caller.Name != "" && a.Caller.Rejection == nil)
	} else {
		r = s.addAttempt(r)
	}
	s.mu.Unlock()
	if r == nil {
		return
	}
	wait := longWait
	if a.Role == admin.RoleLocal {
		wait = shortWait
	}
	if !s.forwardToPrimary(r) {
		s.replicate(wait, r)
	}
	s.outputs.await()
	if a.InProgress {
		s.resolve() // the feature that knows the outcomes of earlier actions may soon forget them
	}
}

func (s *Service) newRecord(a *admin.Action) *record {
	group, _, _ := strings.Cut(a.Name, ".")
	if a.Caller.Source == admin.SourceAutomatic { // thousands of renewals must not displace what people have done
		group += "/" + admin.SourceAutomatic
	}
	r := &record{
		Entry: Entry{
			Time:           cmp.Or(a.Time, time.Now()).UTC().Truncate(time.Millisecond),
			Person:         a.Caller.Name,
			Role:           a.Caller.Role,
			Source:         a.Caller.Source,
			Address:        a.Caller.Address,
			Node:           cmp.Or(a.Node, s.opts.Cluster.SelfName()),
			Action:         a.Name,
			Target:         a.Target,
			Details:        a.Details,
			Reason:         a.Reason,
			Outcome:        a.Outcome(),
			InProgress:     a.InProgress,
			Authentication: a.Caller.Authentication,
			ID:             hashID(cmp.Or(a.RequestID, admin.NewRequestID()), a.Name, a.Caller.Name),
		},
		Group:     cmp.Or(group, "other"),
		RequestID: a.RequestID,
		Key:       a.Key,
		Digest:    a.Digest,
	}
	if err := cmp.Or(a.Err, a.Caller.Rejection); err != nil && r.Outcome != admin.Succeeded {
		r.Error = err.Error()
		r.ErrorCode = admin.AsError(err).Code
	}
	switch {
	case r.Error == "" || r.Outcome == admin.Refused:
	case a.Role.Includes(admin.RoleAdmin): // the text may quote the configuration
		r.ErrorRole = admin.RoleAdmin
	case strings.HasPrefix(a.Name, "keyval."): // the text may quote a key
		r.ErrorRole = admin.RoleOperator
	}
	r.normalize()
	return r
}

func hashID(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:12])
}

// addAttempt stores r, or merges it into the entry of the same request. It returns the stored record, or nil if nothing has changed.
// s.mu must be held.
func (s *Service) addAttempt(r *record) *record {
	previous := s.records.byID[r.ID]
	for previous != nil && isOtherRequest(previous, r) {
		r.ID = hashID(r.ID)
		previous = s.records.byID[r.ID]
	}
	if previous != nil {
		r = combine(previous, r)
	}
	if r == nil {
		return nil
	}
	s.addRevision(r)
	if previous == nil && !r.InProgress {
		s.outputs.write(r)
	}
	return r
}

// isOtherRequest reports whether next only reuses the request ID of previous. A caller must not hide a change that way.
func isOtherRequest(previous, next *record) bool {
	if next.Time.Sub(previous.Time) > retryWindow {
		return true
	}
	if previous.Authentication != next.Authentication && previous.Authentication != "" && next.Authentication != "" {
		return true
	}
	if previous.Digest != next.Digest && previous.Digest != "" && next.Digest != "" {
		return true
	}
	bothSucceeded := previous.Outcome == admin.Succeeded && next.Outcome == admin.Succeeded
	return bothSucceeded && !previous.isSameAttempt(next) && (previous.Target != next.Target || previous.Key != next.Key)
}

// FindOtherRequest implements admin.RetryChecker.
func (s *Service) FindOtherRequest(a admin.Action) string {
	since := time.Now().Add(-retryWindow).UnixMicro()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, group := range s.records.groups {
		for i := len(group) - 1; i >= 0 && group[i].Sequence > since; i-- {
			r := group[i]
			mayHaveEffect := r.Outcome == admin.Succeeded || r.Outcome == admin.Unknown
			if r.RequestID == a.RequestID && r.Digest != "" && r.Digest != a.Digest && mayHaveEffect {
				return strings.TrimSpace(r.Action + " " + r.Target)
			}
		}
	}
	return ""
}

func (r *record) isSameAttempt(other *record) bool {
	return r.Time.Equal(other.Time) && r.Node == other.Node
}

// combine returns the revision that follows previous after a further report on the same request, or nil if there is none.
func combine(previous, next *record) *record {
	next.Count = previous.Count
	if previous.isSameAttempt(next) {
		if next.InProgress || (previous.Outcome == admin.Succeeded && next.Outcome != admin.Succeeded) {
			return nil
		}
		return next
	}
	// A retry that fails does not show what became of an earlier attempt.
	keepsOutcome := previous.Outcome == admin.Succeeded || (previous.Outcome == admin.Unknown && next.Outcome != admin.Succeeded)
	if keepsOutcome && next.InProgress {
		return nil
	}
	if keepsOutcome {
		next = new(*previous)
	}
	next.Count = max(previous.Count, 1) + 1
	return next
}

// addRevision stores a record that this node has made. s.mu must be held.
func (s *Service) addRevision(r *record) {
	r.Sequence = s.records.nextSequence()
	r.normalize()
	s.merge(r, fromCluster)
}

// origin says where a record comes from.
type origin int

const (
	fromCluster origin = iota // this process or another node
	fromArchive               // a backup, or another process of this node, which has written it to its audit_log
	fromJournal
)

// merge adds a normalized record to the log and the journal, and reports whether it is new. If it changes the outcome of an action
// that this node has handled, it goes to audit_log too. s.mu must be held.
func (s *Service) merge(r *record, from origin) bool {
	previous, stored := s.records.merge(r)
	if !stored {
		return false
	}
	if r.Outcome == admin.Unknown && r.RequestID != "" {
		s.unresolved[r.ID] = true
	}
	if from != fromJournal {
		s.journal.add(r)
	}
	hasNewOutcome := previous != nil && !r.InProgress && (previous.InProgress || previous.Outcome != r.Outcome)
	if hasNewOutcome && from == fromCluster && r.Node == s.opts.Cluster.SelfName() {
		s.outputs.write(r)
	}
	return true
}

// mergeAll merges decoded records, and returns the number of new ones.
func (s *Service) mergeAll(list []*record, from origin) (added int) {
	for _, r := range list {
		if r == nil || !r.normalize() {
			continue
		}
		s.mu.Lock()
		if s.merge(r, from) {
			added++
		}
		s.mu.Unlock()
	}
	return added
}

// resolve completes the entries whose outcome the replicated state now shows. Every node does so, because the one that handled the
// action may be gone.
func (s *Service) resolve() {
	for _, r := range s.unresolvedRecords() {
		next := s.lookUpOutcome(r)
		if next == nil {
			continue
		}
		s.mu.Lock()
		if s.records.byID[r.ID] == r {
			s.addRevision(next)
		}
		s.mu.Unlock()
	}
}

func (s *Service) unresolvedRecords() (list []*record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.unresolved {
		r := s.records.byID[id]
		if r == nil || r.Outcome != admin.Unknown {
			delete(s.unresolved, id)
			continue
		}
		if !r.InProgress && time.Since(r.Time) > resolveWindow {
			delete(s.unresolved, id)
		}
		list = append(list, r)
	}
	return list
}

// lookUpOutcome returns the revision of r that has its outcome or gives up on it, or nil if it may yet become known.
func (s *Service) lookUpOutcome(r *record) *record {
	result, known := s.opts.LookUpOutcome(r.Action, r.RequestID)
	if !known {
		_, known = s.opts.Cluster.WriteResult(r.RequestID)
		known = known && !s.isBeingHandled(r)
	}
	isAbandoned := r.InProgress && time.Since(r.Time) > resolveWindow
	if !known && !isAbandoned {
		return nil
	}
	next := new(*r)
	next.InProgress = false
	if !known {
		return next
	}
	next.Target = cmp.Or(result.Target, r.Target)
	next.Details = cmp.Or(result.Details, r.Details)
	next.Error = result.Failure
	next.ErrorCode = ""
	next.ErrorRole = ""
	next.Outcome = admin.Succeeded
	if result.Failure != "" {
		next.Outcome = admin.Failed
	}
	return next
}

// isBeingHandled reports whether the node that has begun an action may still report its outcome, with more details.
func (s *Service) isBeingHandled(r *record) bool {
	if !r.InProgress || time.Since(r.Time) > handlerTime {
		return false
	}
	for _, n := range s.opts.Cluster.Nodes() {
		if n.Alive && n.DisplayName() == r.Node {
			return true
		}
	}
	return false
}

// awaitJournal waits until the journal has all records, and reports whether it has.
func (s *Service) awaitJournal(ctx context.Context) bool {
	return s.journal.path != "" && s.journal.queue.await(ctx)
}
