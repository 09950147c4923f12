package oidc

import (
	"context"
	"errors"
)

// KeyPrefix starts the key of every session. The provider's ID, a slash and a hash of the cookie follow.
const KeyPrefix = "oidc/"

// Store holds the encrypted sessions of the cluster. The field names of its types are part of the stored format and of the
// protocols between nodes and processes (docs/internals/formats.md).
type Store interface {
	// Get returns a session, which may be slightly outdated. It needs no quorum. If the session has the revision known, Get sets
	// only Revision, and on a healthy node it neither blocks nor allocates.
	Get(key string, known uint64) (Entry, error)
	// GetLatest returns a session with every change that any node has acknowledged.
	GetLatest(ctx context.Context, key string) (Entry, error)
	// Put replaces the session if it has e.Revision, and returns the new revision. It ends other sessions of the provider if all
	// take more than capacity bytes. After an error, the session may have been replaced nevertheless.
	Put(ctx context.Context, key string, e Entry, capacity int64) (revision uint64, err error)
	// End deletes the selected sessions on all nodes, and returns their number.
	End(ctx context.Context, s Selector) (int, error)
}

// ErrEndPending is returned by Store.End if the sessions have ended on the reachable nodes, and will on the others when the
// cluster has a quorum.
var ErrEndPending = errors.New("the cluster has not committed the logout yet")

// Record is a stored session.
type Record struct {
	Sealed  []byte `json:"sealed"`
	Expires int64  `json:"expires"`        // in Unix seconds
	LoginAt int64  `json:"login_at"`       // the "iat" of the first ID token, and thus by the provider's clock
	User    string `json:"user"`           // hash of the claim "sub"
	SID     string `json:"sid"`            // hash of the claim "sid"; may be empty
	Name    string `json:"name,omitempty"` // hash of the user's name in lower case; empty if an earlier release has written the session
}

// Entry is a Record with its revision, which is 0 if the session does not exist.
type Entry struct {
	Record
	Revision uint64 `json:"revision"`
}

// Selector names either one session by its key, or those of a provider that have a User, a SID or both, or a Name.
type Selector struct {
	Key      string `json:"key,omitempty"`
	Provider string `json:"provider,omitempty"` // the prefix of the keys
	User     string `json:"user,omitempty"`
	SID      string `json:"sid,omitempty"`
	Name     string `json:"name,omitempty"`
	// LoginUntil, unless it is 0, spares sessions with a later LoginAt, so that a replayed logout token ends no new session.
	LoginUntil int64 `json:"login_until,omitempty"`
}

// Matches reports whether a session of s.Provider is selected.
func (s *Selector) Matches(r *Record) bool {
	isUser := s.User == "" || s.User == r.User
	isSID := s.SID == "" || s.SID == r.SID
	isEarlier := s.LoginUntil == 0 || r.LoginAt <= s.LoginUntil
	isName := s.Name == "" || s.Name == r.Name
	return isUser && isName && isSID && isEarlier
}
