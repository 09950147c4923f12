package tokens

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// CreateRequest describes a new token.
type CreateRequest struct {
	Name    string     `json:"name"`
	Role    admin.Role `json:"role"`
	Expires string     `json:"expires,omitempty"` // see ParseLifetime; DefaultLifetime if empty
}

// Validate implements the check of admin.Endpoint.
func (q *CreateRequest) Validate() error {
	if err := CheckName(q.Name); err != nil {
		return err
	}
	if _, ok := admin.ParseRole(string(q.Role)); !ok {
		return admin.Errorf(admin.BadRequest, "invalid role %.40q: use one of %s", q.Role, strings.Join(config.APIRoles(), ", "))
	}
	_, err := q.lifetime()
	return err
}

func (q *CreateRequest) lifetime() (time.Duration, error) {
	return ParseLifetime(cmp.Or(q.Expires, DefaultLifetime))
}

// CheckName returns an error unless name is safe in a URL path, a terminal and the change history.
func CheckName(name string) error {
	const alphanumeric = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	if strings.HasPrefix(strings.TrimSpace(name), admin.TokenPrefix) { // do not repeat it: it may be a token
		return admin.Errorf(admin.BadRequest, `the name of a token cannot start with %q; "weir token list" shows the names`, admin.TokenPrefix)
	}
	startsWell := name != "" && strings.Contains(alphanumeric, name[:1])
	if !startsWell || len(name) > maxNameLen || strings.Trim(name, alphanumeric+"._@-") != "" {
		return admin.Errorf(admin.BadRequest,
			`invalid token name %.80q: use up to %d letters, digits and ".", "_", "@" or "-", starting with a letter or digit`, name, maxNameLen)
	}
	return nil
}

// Info describes a token, without its value.
type Info struct {
	Name      string     `json:"name"`
	Role      admin.Role `json:"role"`
	Created   time.Time  `json:"created"`
	CreatedBy string     `json:"created_by"`
	Expires   time.Time  `json:"expires,omitzero"` // absent if it never expires
	Expired   bool       `json:"expired,omitempty"`
}

func (t *record) info(now time.Time) Info {
	return Info{
		Name:      t.Name,
		Role:      t.Role,
		Created:   t.Created,
		CreatedBy: t.CreatedBy,
		Expires:   t.Expires,
		Expired:   hasExpired(t.Expires, now),
	}
}

// CreateResult is the only document with the value of a token.
type CreateResult struct {
	admin.Result
	Info
	Token string `json:"token"`
}

// retained returns a copy of the tokens that are neither revoked nor past their retention.
func (r *registry) retained(s *snapshot) tokenList {
	now := time.Now()
	return tokenList{Tokens: slices.DeleteFunc(slices.Clone(s.Tokens), func(t record) bool {
		return isPastRetention(t.Expires, now) || isRevoked(r.store, &t)
	})}
}

// list returns the tokens, sorted by name.
func (r *registry) list() ([]Info, error) {
	s := r.newest()
	list := []Info{}
	for _, t := range r.retained(s).Tokens {
		list = append(list, t.info(time.Now()))
	}
	slices.SortFunc(list, func(a, b Info) int { return cmp.Compare(a.Name, b.Name) })
	return list, s.err
}

// update is store.Document.Update for the newest copy, so that it also works on a node that does not follow the Raft log. It
// returns the revision of the tokens, and deletes what is obsolete.
func (r *registry) update(ctx context.Context, change func(*tokenList) ([]store.Write, error)) (uint64, error) {
	for {
		if err := r.awaitQuorum(ctx, time.Now()); err != nil {
			return 0, err
		}
		base := r.newest()
		if base.err != nil {
			return 0, base.err
		}
		list := r.retained(base)
		writes, err := change(&list)
		if errors.Is(err, store.ErrUnchanged) {
			return base.revision, nil
		}
		if err != nil {
			return 0, err
		}
		writes = append(writes, storedTokens.Put(&list).If(base.revision))
		revision, err := r.store.Write(ctx, append(writes, r.obsoleteRevocations()...)...)
		if !errors.Is(err, store.ErrConflict) {
			return revision, err
		}
		if ctx.Err() != nil {
			return 0, admin.Errorf(admin.TooManyConflicts, "too many concurrent changes; the change was not applied, retry it")
		}
	}
}

type keyedRevocation struct {
	revocation
	key string
}

// revocations returns the readable revocations, oldest first.
func (r *registry) revocations() (list []keyedRevocation) {
	for _, entry := range r.store.List(revocationPrefix) {
		if v, _, err := storedRevocation(entry.Key).Read(r.store); err == nil {
			list = append(list, keyedRevocation{revocation: v, key: entry.Key})
		}
	}
	slices.SortFunc(list, func(a, b keyedRevocation) int { return a.Revoked.Compare(b.Revoked) })
	return list
}

// obsoleteRevocations returns the deletion of some revocations whose tokens have expired, or that exceed the limit.
func (r *registry) obsoleteRevocations() (writes []store.Write) {
	const maxPerWrite = 100
	list := r.revocations()
	for i, v := range list {
		isObsolete := isPastRetention(v.Expires, time.Now()) || len(list)-i > maxRevocations
		if isObsolete && len(writes) < maxPerWrite {
			writes = append(writes, storedRevocation(v.key).Delete())
		}
	}
	return writes
}

// retryPeriod is how long after its creation a token gets another value from a request with the same ID.
const retryPeriod = 10 * time.Minute

// create stores a new token. q must be valid.
func (r *registry) create(ctx context.Context, w admin.WriteOptions, q CreateRequest) (CreateResult, error) {
	lifetime, err := q.lifetime()
	if err != nil {
		return CreateResult{}, err
	}
	result := CreateResult{Token: newValue()}
	hash := hashOf(result.Token)
	result.Index, err = r.update(ctx, func(list *tokenList) ([]store.Write, error) {
		now := time.Now().UTC().Truncate(time.Millisecond)
		t := record{Name: q.Name, Role: q.Role, Created: now, CreatedBy: w.Actor, RequestID: w.RequestID}
		if lifetime > 0 {
			t.Expires = now.Add(lifetime)
		}
		if i := list.indexOf(q.Name); i >= 0 {
			old := list.Tokens[i]
			list.Tokens = slices.Delete(list.Tokens, i, i+1)
			isRetry := old.RequestID == w.RequestID && old.Role == q.Role && now.Sub(old.Created) < retryPeriod
			switch {
			case hasExpired(old.Expires, now):
			case isRetry && len(old.Hashes) < maxHashes:
				t = old
			default:
				return nil, admin.Errorf(admin.Conflict, `token %q already exists; choose another name, or run "weir token revoke %s" first`, q.Name, q.Name)
			}
		}
		if len(list.Tokens) >= MaxTokens {
			list.Tokens = slices.DeleteFunc(list.Tokens, func(t record) bool { return hasExpired(t.Expires, now) })
		}
		if len(list.Tokens) >= MaxTokens {
			return nil, admin.Errorf(admin.Conflict, "there are already %d tokens, which is the limit; revoke one first", MaxTokens)
		}
		t.Hashes = append(slices.Clone(t.Hashes), hash)
		list.Tokens = append(list.Tokens, t)
		result.Info = t.info(now)
		return nil, nil
	})
	if err != nil {
		return CreateResult{}, err
	}
	return result, nil
}

// revoke makes a token invalid. It succeeds without a change if the token was revoked before.
func (r *registry) revoke(ctx context.Context, w admin.WriteOptions, name string) (result admin.Result, err error) {
	result.Index, err = r.update(ctx, func(list *tokenList) (writes []store.Write, _ error) {
		earlier := slices.DeleteFunc(r.revocations(), func(v keyedRevocation) bool { return v.Name != name })
		i := list.indexOf(name)
		switch {
		case slices.ContainsFunc(earlier, func(v keyedRevocation) bool { return v.RequestID == w.RequestID }):
			return nil, store.ErrUnchanged // a retry must not revoke a newer token with that name
		case i < 0 && len(earlier) > 0:
			result.Note = "the token was already revoked"
			return nil, store.ErrUnchanged
		case i < 0:
			return nil, notFoundError(list, name)
		}
		t := list.Tokens[i]
		v := revocation{Name: name, Revoked: time.Now().UTC().Truncate(time.Millisecond), Expires: t.Expires, RequestID: w.RequestID}
		for _, hash := range t.Hashes {
			writes = append(writes, storedRevocation(revocationPrefix+hash).Put(&v))
		}
		list.Tokens = slices.Delete(list.Tokens, i, i+1)
		return writes, nil
	})
	return result, err
}

func notFoundError(list *tokenList, name string) error {
	e := &admin.Error{Code: admin.TokenNotFound, Text: fmt.Sprintf("token %q not found", name)}
	for _, t := range list.Tokens {
		e.Known = append(e.Known, t.Name)
	}
	slices.Sort(e.Known)
	return e
}
