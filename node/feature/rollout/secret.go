package rollout

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// SetSecret stores the value of a secret. If the current version refers to the secret, SetSecret starts the rollout of a new
// version with the same files, and the value counts only if that succeeds. req must be valid.
func (s *Service) SetSecret(ctx context.Context, w admin.WriteOptions, name string, req SetSecretRequest) (SecretResult, error) {
	r := s.newRollout(w, Validating)
	r.Secret = name
	r.WatchMS = *cmp.Or(req.WatchMS, new(DefaultCanaryPeriod.Milliseconds()))
	r.SkipImpaired = req.SkipImpaired
	r.Force = req.Force
	r.UploaderID = s.Cluster.SelfID() // see markRollbacks
	if err := r.checkWatchPeriod(); err != nil {
		return SecretResult{}, err
	}
	value := secretValue{Value: req.Value, RequestID: r.ID, Actor: r.Actor, Updated: r.Started}
	c, err := s.updateSecret(ctx, r.ID, name, func(c *versionCatalog, secret *storedSecret) error {
		if secret.Pending == nil && secret.Current.Value == value.Value {
			return store.ErrUnchanged
		}
		if secret.revision == 0 && len(s.Store.List(secretKeyPrefix)) >= MaxSecrets {
			return admin.Errorf(admin.Conflict, `a cluster can store up to %d secrets; free one with "weir secret remove"`, MaxSecrets)
		}
		inUse, err := s.secretsInUse(c)
		switch {
		case err != nil:
			return err
		case !slices.Contains(inUse, name):
			secret.Current = value
			return nil
		case c.runningRollout() != nil:
			return errRolloutRunning(c.runningRollout())
		}
		secret.Pending = &value
		c.beginSecretRollout(r)
		return nil
	})
	if err != nil {
		return SecretResult{}, err
	}
	return s.secretResult(c, name, value)
}

// beginSecretRollout begins r, whose version has the files of the current one.
func (c *versionCatalog) beginSecretRollout(r storedRollout) {
	r.Candidate = *c.version(c.Current)
	r.Candidate.Version = Version{
		Created: r.Started,
		Actor:   r.Actor,
		Reason:  strings.TrimSuffix("changed secret "+r.Secret+": "+r.Reason, ": "),
		Files:   r.Candidate.Files,
		Bytes:   r.Candidate.Bytes,
		Secret:  r.Secret,
	}
	c.beginRollout(r)
}

// secretResult returns the result of the request that asked to store value, which may have been a repetition.
func (s *Service) secretResult(c *versionCatalog, name string, value secretValue) (SecretResult, error) {
	secret, _, err := c.readSecret(s.Store, name)
	if err != nil {
		return SecretResult{}, err
	}
	latest := cmp.Or(secret.Pending, &secret.Current)
	r := c.rollout(value.RequestID)
	hadOtherValue := latest.RequestID == value.RequestID && latest.Value != value.Value
	if hadOtherValue || (r != nil && r.Secret != name) {
		return SecretResult{}, errRequestIDReused(value.RequestID)
	}
	if r == nil {
		return SecretResult{Name: name, Changed: slices.Contains(c.SecretRequests, secretRequest{value.RequestID, name})}, nil
	}
	return SecretResult{Name: name, Changed: r.Failure == "", Rollout: &r.Rollout}, nil
}

func errRequestIDReused(id string) error {
	return admin.Errorf(admin.Conflict, "request ID %s was already used for another change", id)
}

// RemoveSecret deletes a secret that is not in use.
func (s *Service) RemoveSecret(ctx context.Context, w admin.WriteOptions, name string) (SecretResult, error) {
	c, err := s.updateSecret(ctx, w.RequestID, name, func(c *versionCatalog, secret *storedSecret) error {
		if !secret.Current.exists() && secret.Pending == nil {
			return admin.Errorf(admin.NotFound, `secret %q not found; see "weir secret list"`, name)
		}
		inUse, err := s.secretsInUse(c)
		if err == nil && slices.Contains(inUse, name) {
			err = admin.Errorf(admin.Conflict, "secret %q is in use; first apply a version without $%s%s", name, config.StoredSecretPrefix, name)
		}
		*secret = storedSecret{}
		return err
	})
	if err == nil && c.rollout(w.RequestID) != nil {
		err = errRequestIDReused(w.RequestID)
	}
	if err != nil {
		return SecretResult{}, err
	}
	return SecretResult{Name: name, Changed: true}, nil
}

// secretRequest is a committed change of a secret. Its JSON form is a stored format.
type secretRequest struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

const maxSecretRequestsKept = 32

// updateSecret applies change to a secret and the catalog, unless the request has been committed before. It always writes both,
// so that no rollout can begin to use the secret in between.
func (s *Service) updateSecret(ctx context.Context, requestID, name string, change func(*versionCatalog, *storedSecret) error) (*versionCatalog, error) {
	if err := s.Store.CheckNodeVersions(); err != nil {
		return nil, admin.Errorf(admin.NodeVersionsTooOld, "%v", err)
	}
	request := secretRequest{ID: requestID, Name: name}
	c, err := s.updateCatalogIdempotently(ctx, requestID, func(c *versionCatalog) error {
		if slices.Contains(c.SecretRequests, request) {
			return store.ErrUnchanged
		}
		secret, _, err := c.readSecret(s.Store, name)
		if err != nil {
			return err
		}
		revision := secret.revision
		if err := change(c, &secret); err != nil {
			return err
		}
		c.SecretRequests = append(c.SecretRequests[max(0, len(c.SecretRequests)-maxSecretRequestsKept+1):], request)
		c.otherWrites = []store.Write{secret.write(name).If(revision)}
		return nil
	})
	if admin.CodeOf(err) == admin.OutcomeUnknown {
		err = &admin.Error{Code: admin.OutcomeUnknown, RequestID: requestID, Text: `outcome unknown: the secret may have changed; see "weir secret list"`}
	}
	return c, err
}

// secretsInUse returns the names that the current version refers to, and the one being rolled out once a node can load it.
func (s *Service) secretsInUse(c *versionCatalog) ([]string, error) {
	names, err := secretsOf(s.Store, c.version(c.Current))
	r := c.runningRollout()
	if err != nil || r == nil || r.Phase == StoringFiles {
		return names, err
	}
	more, err := secretsOf(s.Store, &r.Candidate)
	return append(names, more...), err
}

// ListSecrets describes the stored secrets.
func (s *Service) ListSecrets() (SecretList, error) {
	c, err := readCatalog(s.Store)
	if err != nil {
		return SecretList{}, err
	}
	inUse, err := s.secretsInUse(c)
	if err != nil {
		return SecretList{}, err
	}
	list := SecretList{Secrets: []Secret{}}
	for _, e := range s.Store.List(secretKeyPrefix) {
		name := secretNameOf(e.Key)
		secret, _, err := c.readSecret(s.Store, name)
		if err != nil {
			return SecretList{}, err
		}
		value := secret.Current
		if !value.exists() && secret.Pending != nil {
			value = *secret.Pending
		}
		if value.exists() {
			list.Secrets = append(list.Secrets, Secret{
				Name:       name,
				Actor:      value.Actor,
				Updated:    value.Updated,
				InUse:      slices.Contains(inUse, name),
				RollingOut: secret.Pending != nil,
			})
		}
	}
	return list, nil
}

// runsLocked reports whether this node serves version v with the secrets that c assigns to it. They can differ after a restore, or
// if the node has missed both the change of a secret and a rollback to v.
func (s *Service) runsLocked(c *versionCatalog, v *storedVersion) bool {
	local := &s.localState
	if v.id() != local.activeVersion {
		return false
	}
	values, err := c.secretValues(s.Store, v, slices.Collect(maps.Keys(local.activeSecrets)))
	return err != nil || maps.Equal(values, local.activeSecrets) // a reload could not read the secret either
}

// errRollbackOfSecret refuses to roll back the current version, which changed only a secret. The version before it has the same
// files, and the user may not mean an earlier one.
func (c *versionCatalog) errRollbackOfSecret(current *storedVersion) error {
	text := fmt.Sprintf(`version %d changed only a secret, and a rollback keeps the present values; to undo that, run "weir secret set %s"`,
		current.Number, current.Secret)
	for _, v := range c.Versions {
		if v.Number < current.Number && v.State == VersionSuperseded && v.Digest != current.Digest {
			text += fmt.Sprintf(`; to return to the earlier files, run "weir config rollback %d"`, v.Number)
			break
		}
	}
	return admin.Errorf(admin.Conflict, "%s", text)
}

// describeKeptSecrets returns a note about the secrets that have changed since a version, or "".
func (c *versionCatalog) describeKeptSecrets(since int) string {
	var names []string
	for _, v := range c.Versions {
		if v.Secret != "" && v.Number > since && v.State != VersionRolledBack {
			names = append(names, v.Secret)
		}
	}
	if names == nil {
		return ""
	}
	slices.Sort(names)
	return "secrets are not rolled back, so these keep their present values: " + strings.Join(slices.Compact(names), ", ")
}
