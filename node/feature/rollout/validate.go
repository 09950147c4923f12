package rollout

import (
	"context"
	"errors"
	"strings"
)

// ValidateOptions describes the rollout for which a Host validates a version.
type ValidateOptions struct {
	RolloutID string
	Force     bool // see ApplyRequest
}

// OutageError lists the ways in which a version that loads would fail clients. One node's OutageError refuses even a rollback,
// because that node may have all the traffic.
type OutageError []string

// Error implements error. Its first line names the remedy, because the CLI repeats only that line.
func (e OutageError) Error() string {
	return strings.Join(append([]string{e[0] + "; --force overrides this check"}, e[1:]...), "\n")
}

// validationResult is the result of testing a rollout's new configuration on this node.
type validationResult struct {
	rolloutID       string
	rejectionReason string
	causesOutage    bool
	warnings        []string
}

func (s *Service) validate(ctx context.Context, c *versionCatalog, r *storedRollout) {
	result := validationResult{rolloutID: r.ID}
	b, err := c.readLoadableBundle(s.Store, &r.Candidate)
	if err == nil {
		result.warnings, err = s.Host.Validate(ctx, b, ValidateOptions{RolloutID: r.ID, Force: r.Force})
	}
	result.rejectionReason = errorText(err)
	_, result.causesOutage = errors.AsType[OutageError](err)
	result.warnings = result.warnings[:min(len(result.warnings), maxWarnings)]
	for i, w := range result.warnings {
		result.warnings[i] = truncate(w, maxWarningLen)
	}
	if ctx.Err() == nil {
		s.localState.update(func() { s.localState.validation = result })
	}
}
