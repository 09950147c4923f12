package tokens

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// The limits.
const (
	MaxTokens      = 200 // so that they fit into one store.Write
	maxNameLen     = 64
	maxHashes      = 4 // of one token
	maxRevocations = 10_000
	// expiredRetention is how long an expired token is listed, and its client is told that it has expired.
	expiredRetention = 7 * 24 * time.Hour
)

// record is a stored token. The JSON names are part of the format.
type record struct {
	Name string     `json:"name"`
	Role admin.Role `json:"role"`
	// Hashes has one element, and another for each retry of the request that created the token. A retry cannot return the first
	// value, and must not invalidate it: the attempts may arrive in any order.
	Hashes    []string  `json:"hashes"`
	Created   time.Time `json:"created"`
	CreatedBy string    `json:"created_by"`
	Expires   time.Time `json:"expires,omitzero"`
	RequestID string    `json:"request_id"`
}

// id identifies the token. Unlike its name, it is never reused.
func (t *record) id() string { return t.Hashes[0] }

func hasExpired(expires, now time.Time) bool { return !expires.IsZero() && !now.Before(expires) }

func isPastRetention(expires, now time.Time) bool {
	return hasExpired(expires, now.Add(-expiredRetention))
}

// tokenList is the document with all tokens.
type tokenList struct {
	Tokens []record `json:"tokens"`
}

var storedTokens = store.Document[tokenList]{
	Key:             "token/all",
	Version:         1,
	IncludeInBackup: true,
	Validate: func(l *tokenList) error {
		if slices.ContainsFunc(l.Tokens, func(t record) bool { return len(t.Hashes) == 0 }) {
			return errors.New("a token has no hash")
		}
		return nil
	},
	WrapError: func(_ string, err error) error {
		if _, newer := store.NewerVersion(err); newer {
			return admin.Errorf(admin.NodeVersionsTooOld, "the API tokens were stored by a newer version of weir; upgrade this node")
		}
		return fmt.Errorf("cannot read the API tokens: %w", err)
	},
}

// findByHash returns the token that has a hash, or nil. The time that it takes does not depend on how much of a hash matches.
func (l *tokenList) findByHash(hash string) (found *record) {
	for i := range l.Tokens {
		for _, stored := range l.Tokens[i].Hashes {
			if subtle.ConstantTimeCompare([]byte(stored), []byte(hash)) == 1 {
				found = &l.Tokens[i]
			}
		}
	}
	return found
}

func (l *tokenList) indexOf(name string) int {
	return slices.IndexFunc(l.Tokens, func(t record) bool { return t.Name == name })
}

// revocation is what remains of a revoked token. Each hash has a document of its own, because a restore keeps the documents that
// a backup lacks, also on a node that knows nothing about tokens.
type revocation struct {
	Name      string    `json:"name"`
	Revoked   time.Time `json:"revoked"`
	Expires   time.Time `json:"expires,omitzero"`
	RequestID string    `json:"request_id"`
}

const revocationPrefix = "token/revoked/"

func storedRevocation(key string) store.Document[revocation] {
	return store.Document[revocation]{Key: key, Version: 1, IncludeInBackup: true}
}

// documentGetter is a store, or the plan of a restore.
type documentGetter interface {
	Get(key string) (data []byte, revision uint64, err error)
}

func isRevoked(s documentGetter, t *record) bool {
	_, revision, _ := s.Get(revocationPrefix + t.id()) // an unreadable revocation counts too
	return revision != 0
}

// newValue returns a token with 256 random bits.
func newValue() string {
	var random [32]byte
	_, _ = rand.Read(random[:]) // rand.Read never returns an error
	return admin.TokenPrefix + hex.EncodeToString(random[:])
}

// hashOf returns the stored form of a token. The token is random, so it needs neither a salt nor a slow hash.
func hashOf(value string) string {
	sum := sha256.Sum256([]byte(value))
	return hex.EncodeToString(sum[:])
}
