package rollout

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/store"
)

// A version names its secrets but does not contain them. Each secret is one encrypted document, whose value a node adds when it
// loads a version. So no hash depends on a value, and no rollback brings an old one back.
//
// The new value of a secret that is in use is pending while its rollout runs. The phase of that rollout alone decides which value
// counts, so the write that ends the rollout also commits or discards the value.

const (
	secretKeyPrefix     = "secret/"
	secretFormatVersion = 1
)

// storedSecret is the replicated state of one secret. Its JSON form is a stored format.
type storedSecret struct {
	Current secretValue  `json:"current"`           // zero if the secret does not exist, or has only a pending value
	Pending *secretValue `json:"pending,omitempty"` // its RequestID is the ID of its rollout

	revision uint64 // set by readSecret
}

type secretValue struct {
	Value     string    `json:"value"`
	RequestID string    `json:"request_id"`
	Actor     string    `json:"actor"`
	Updated   time.Time `json:"updated"`
}

func (v secretValue) exists() bool { return v.Value != "" }

func secretDocument(name string) store.Document[storedSecret] {
	return store.Document[storedSecret]{
		Key:             secretKeyPrefix + name,
		Version:         secretFormatVersion,
		Encrypt:         true,
		IncludeInBackup: true,
		WrapError:       func(_ string, err error) error { return fmt.Errorf("read secret %q: %w", name, err) },
	}
}

func secretNameOf(key string) string { return strings.TrimPrefix(key, secretKeyPrefix) }

// readSecret returns a secret as of catalog c: a pending value remains only while its rollout runs. isSettled reports whether
// the document already says so.
func (c *versionCatalog) readSecret(s documentReader, name string) (secret storedSecret, isSettled bool, err error) {
	document := secretDocument(name)
	data, revision, err := s.Get(document.Key)
	if err == nil && revision != 0 {
		secret, err = document.Decode(data)
	}
	secret.revision = revision
	if err != nil || secret.Pending == nil {
		return secret, true, err
	}
	r := c.rollout(secret.Pending.RequestID)
	if r != nil && !r.Phase.IsFinal() {
		return secret, true, nil
	}
	if r != nil && r.Phase == Done {
		secret.Current = *secret.Pending
	}
	secret.Pending = nil
	return secret, false, nil
}

// write returns the write that stores the secret, or deletes it if it has no value.
func (s *storedSecret) write(name string) store.Write {
	if !s.Current.exists() && s.Pending == nil {
		return secretDocument(name).Delete()
	}
	return secretDocument(name).Put(s)
}

// secretValues returns the values with which version v is loaded, for those of the names that exist.
func (c *versionCatalog) secretValues(s documentReader, v *storedVersion, names []string) (map[string]string, error) {
	values := map[string]string{}
	for _, name := range names {
		secret, _, err := c.readSecret(s, name)
		if err != nil {
			return nil, err
		}
		value := secret.Current
		if r := c.runningRollout(); secret.Pending != nil && r != nil && v == &r.Candidate {
			value = *secret.Pending
		}
		if value.exists() {
			values[name] = value.Value
		}
	}
	return values, nil
}

// readLoadableBundle is like readBundle, but adds the values of the secrets that the files refer to. v must point into c.
func (c *versionCatalog) readLoadableBundle(s documentReader, v *storedVersion) (*bundle.Bundle, error) {
	b, err := readBundle(s, v)
	if b == nil || err != nil {
		return nil, err
	}
	b.Secrets, err = c.secretValues(s, v, b.SecretNames())
	return b, err
}

// secretsOf returns the names of the secrets that a version refers to. v may be nil.
func secretsOf(s documentReader, v *storedVersion) ([]string, error) {
	b, err := readBundle(s, v)
	if b == nil || err != nil {
		return nil, err
	}
	return b.SecretNames(), nil
}

// settleSecrets writes the result of each finished rollout into the document of its secret, before catalog c forgets the rollout.
func settleSecrets(ctx context.Context, s *store.Store, c *versionCatalog) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	for _, e := range s.List(secretKeyPrefix) {
		name := secretNameOf(e.Key)
		secret, isSettled, _ := c.readSecret(s, name)  // the nodes that need an unreadable secret report it
		if isSettled || secret.revision > c.revision { // c does not know the rollout of a later write
			continue
		}
		if _, err := s.Write(ctx, secret.write(name).If(secret.revision)); err != nil {
			return err
		}
	}
	return nil
}
