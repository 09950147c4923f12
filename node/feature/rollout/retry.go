package rollout

import (
	"context"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// maxOlderRequestIDs limits versionCatalog.OlderRequestIDs.
const maxOlderRequestIDs = 200

// incompleteUpload ends the failure text of a rollout whose files did not all arrive.
const incompleteUpload = "did not finish storing the files"

// rememberRequests keeps the request IDs of rollouts that are dropped, so that a late retry does not take effect again.
func (c *versionCatalog) rememberRequests(dropped []storedRollout) {
	for _, r := range dropped {
		if r.DryRun || r.Phase == FailedBeforeActivation { // it has changed nothing
			continue
		}
		ids := slices.DeleteFunc(append([]string{r.ID, r.AbortID}, r.JoinedIDs...), func(id string) bool { return id == "" })
		c.OlderRequestIDs = append(ids, c.OlderRequestIDs...)
	}
	c.OlderRequestIDs = c.OlderRequestIDs[:min(len(c.OlderRequestIDs), maxOlderRequestIDs)]
}

func errRolloutDropped(requestID string) error {
	return admin.Errorf(admin.Conflict,
		`request %s was not repeated, because its rollout has already run and later ones have followed; see "weir config history"`, requestID)
}

// restartUpload calls begin again if an earlier attempt of r's request has lost its upload, or has left it to another node, which
// the client has given up on. Otherwise it returns c.
func (s *Service) restartUpload(ctx context.Context, c *versionCatalog, r *storedRollout, begin func(*versionCatalog) error) (*versionCatalog, error) {
	isInterrupted := func(earlier storedRollout) bool {
		if earlier.ID != r.ID || earlier.Candidate.Digest != r.Candidate.Digest {
			return false
		}
		return strings.HasSuffix(earlier.Failure, incompleteUpload) || (earlier.Phase == StoringFiles && earlier.UploaderID != r.UploaderID)
	}
	if !slices.ContainsFunc(c.Rollouts, isInterrupted) {
		return c, nil
	}
	limit, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	c, err := updateCatalog(limit, s.Store, func(c *versionCatalog) error {
		if !slices.ContainsFunc(c.Rollouts, isInterrupted) {
			return store.ErrUnchanged
		}
		c.Rollouts = slices.DeleteFunc(c.Rollouts, isInterrupted)
		return begin(c)
	})
	return c, s.convertStoreError(ctx, err, r.ID)
}
