package jointokens

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/setup"
	"github.com/weir-lb/weir/node/store"
)

// Limits of join tokens.
const (
	MaxOpenTokens = 100
	MaxLifetime   = 7 * 24 * time.Hour
	// A token that is no longer open is remembered until retention after its expiry, so that its holder learns why it is refused.
	retention       = 24 * time.Hour
	maxClosedTokens = 100
)

// State says whether a token can be used.
type State string

// The states of a token.
const (
	StateOpen    State = "open"
	StateUsed    State = "used"
	StateRevoked State = "revoked"
	StateExpired State = "expired"
	// StateInvalidated means that the cluster secret was rotated, or the quorum was recovered, after the token was created.
	StateInvalidated State = "invalidated"
)

// Token describes a join token, without its key.
type Token struct {
	ID        string    `json:"id"`
	State     State     `json:"state,omitempty"` // not stored
	CreatedBy string    `json:"created_by"`
	Created   time.Time `json:"created"`
	Expires   time.Time `json:"expires"`
	Used      time.Time `json:"used,omitzero"`
	Node      string    `json:"node,omitempty"`    // the name of the node that has used it
	Address   string    `json:"address,omitempty"` // the IP address from which it was used
}

// generation identifies the period in which a token is valid. A rotation of the secret must end it, because whoever had the
// old secret could have created tokens. So must a recovery, which may lose the record that a token was used.
type generation struct {
	CAKey []byte `json:"ca_key"`
	Epoch uint32 `json:"epoch,omitempty"`
}

// record is the stored form of a token.
type record struct {
	Token
	generation
	Hash      []byte `json:"hash"`                 // transport.JoinKeyHash
	ClaimHash []byte `json:"claim_hash,omitempty"` // SHA-256 of the setup.JoinRequest.Claim with which it was used
	RequestID string `json:"request_id"`           // of the request that created it
	Revoked   bool   `json:"revoked,omitempty"`
}

// records is the document with all tokens, oldest first.
type records struct {
	Tokens []record `json:"tokens"`
}

// document is not in backups, so that no restore revives a used token.
func document() store.Document[records] {
	return store.Document[records]{Key: "join-tokens", Version: 1}
}

func (d *records) find(id string) *record {
	i := slices.IndexFunc(d.Tokens, func(r record) bool { return r.ID == id && !r.isForgotten() })
	if i < 0 {
		return nil
	}
	return &d.Tokens[i]
}

func (r *record) isForgotten() bool { return time.Since(r.Expires) > retention }

func (r *record) state(current generation) State {
	if r.ClaimHash != nil && !r.Revoked {
		return StateUsed
	}
	return r.validity(current)
}

// validity is like state, but ignores that the token was used.
func (r *record) validity(current generation) State {
	switch {
	case r.Revoked:
		return StateRevoked
	case !time.Now().Before(r.Expires):
		return StateExpired
	case r.Epoch != current.Epoch || !bytes.Equal(r.CAKey, current.CAKey):
		return StateInvalidated
	}
	return StateOpen
}

func hashClaim(claim string) []byte {
	hash := sha256.Sum256([]byte(claim))
	return hash[:]
}

// check returns an error unless the token is open, or is still valid and was used with the same claim.
func (r *record) check(current generation, claim string) error {
	if r == nil {
		return refusal("the join token is no longer known")
	}
	if r.ClaimHash != nil && subtle.ConstantTimeCompare(r.ClaimHash, hashClaim(claim)) != 1 {
		return refusal("the join token was already used by node %q from %s at %s", r.Node, r.Address, r.Used.Format(time.RFC3339))
	}
	switch r.validity(current) {
	case StateRevoked:
		return refusal("the join token was revoked")
	case StateExpired:
		return admin.Errorf(admin.Unauthorized, "%s", setup.ExpiredTokenText(r.Expires))
	case StateInvalidated:
		return refusal("the join token is from before a rotation of the cluster secret or a recovery of the quorum")
	}
	return nil
}

func refusal(format string, args ...any) error {
	return admin.Errorf(admin.Unauthorized, "%s; %s", fmt.Sprintf(format, args...), setup.NewTokenAdvice)
}

// registry holds the tokens in the replicated store. It is safe for concurrent use.
type registry struct {
	store      *store.Store
	generation func() generation

	mu       sync.Mutex
	revision uint64
	cached   *records // so that an unauthenticated client cannot cause more than a lookup
}

// read returns this node's copy of the tokens, which must not be modified.
func (g *registry) read() (*records, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, revision, _ := g.store.Get(document().Key); g.cached != nil && revision == g.revision {
		return g.cached, nil
	}
	d, revision, err := document().Read(g.store)
	if err != nil {
		return &d, err
	}
	g.cached = &d
	g.revision = revision
	return &d, nil
}

// lookUp returns this node's copy of a token, or nil.
func (g *registry) lookUp(id string) *record {
	d, _ := g.read() // an error leaves no token
	return d.find(id)
}

func (g *registry) remembersAny() bool {
	d, _ := g.read() // an error leaves no token
	return slices.ContainsFunc(d.Tokens, func(r record) bool { return !r.isForgotten() })
}

func (g *registry) list() ([]Token, error) {
	d, err := g.read()
	current := g.generation()
	list := []Token{}
	for _, r := range d.Tokens {
		if !r.isForgotten() {
			r.State = r.state(current)
			list = append(list, r.Token)
		}
	}
	return list, err
}

// update changes the tokens of all nodes. change sees every change that was acknowledged before.
func (g *registry) update(ctx context.Context, change func(*records) error) error {
	ctx, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	if err := g.store.Sync(ctx); err != nil {
		return err
	}
	_, err := document().Update(ctx, g.store, func(d *records) ([]store.Write, error) { return nil, change(d) })
	return err
}

// add stores a new token. It revokes one that an earlier attempt of the same request has stored, since its key cannot be
// returned again.
func (g *registry) add(ctx context.Context, added record) error {
	return g.update(ctx, func(d *records) error {
		current := g.generation()
		d.Tokens = slices.DeleteFunc(d.Tokens, func(r record) bool { return r.isForgotten() })
		open := 0
		for i := range d.Tokens {
			r := &d.Tokens[i]
			if r.RequestID == added.RequestID && r.ClaimHash != nil {
				return admin.Errorf(admin.Conflict, "request %s has already created join token %s, which was used", r.RequestID, r.ID)
			}
			r.Revoked = r.Revoked || r.RequestID == added.RequestID
			if r.state(current) == StateOpen {
				open++
			}
		}
		if open >= MaxOpenTokens {
			return admin.Errorf(admin.Conflict, `the limit of %d open join tokens is reached; see "weir cluster token list", and revoke some`, MaxOpenTokens)
		}
		for len(d.Tokens)-open > maxClosedTokens {
			oldest := slices.IndexFunc(d.Tokens, func(r record) bool { return r.state(current) != StateOpen })
			d.Tokens = slices.Delete(d.Tokens, oldest, oldest+1)
		}
		d.Tokens = append(d.Tokens, added)
		return nil
	})
}

// revoke makes a token unusable, also for a machine that has used it. It returns the token as it was before.
func (g *registry) revoke(ctx context.Context, id string) (before Token, err error) {
	err = g.update(ctx, func(d *records) error {
		r := d.find(id)
		if r == nil {
			return admin.Errorf(admin.TokenNotFound, `no join token has this ID; "weir cluster token list" shows the IDs`)
		}
		before = r.Token
		r.Revoked = true
		return nil
	})
	return before, err
}

// redeem marks a token as used by the machine with a claim. Of concurrent calls with different claims, on any nodes, one succeeds.
func (g *registry) redeem(ctx context.Context, id, claim, node, address string) error {
	return g.update(ctx, func(d *records) error {
		r := d.find(id)
		if err := r.check(g.generation(), claim); err != nil {
			return err
		}
		r.ClaimHash = hashClaim(claim)
		r.Used = time.Now().UTC().Truncate(time.Second)
		r.Node = node
		r.Address = address
		return nil
	})
}

// IsID reports whether text has the form of a token's ID.
func IsID(text string) bool { return regexp.MustCompile(`^[0-9a-f]{16}$`).MatchString(text) }
