package rollout

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// ValidateOptions describes the rollout for which a Host validates a version.
type ValidateOptions struct {
	RolloutID string
	Force     bool // see ApplyRequest
	// UndoesCurrent is set for a rollback to the version before the current one. It is the remedy for a bad version, and clients
	// of that version's new ports and names are expected, so the Host returns warnings instead of an OutageError.
	UndoesCurrent bool
}

// OutageError lists the ways in which a version that loads would fail clients. One node's OutageError refuses even a rollback
// to an older version, because that node may have all the traffic.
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
		current := c.version(c.Current)
		result.warnings, err = s.Host.Validate(ctx, b, ValidateOptions{
			RolloutID:     r.ID,
			Force:         r.Force,
			UndoesCurrent: r.Rollback && current != nil && r.Version == current.Previous,
		})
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

// collectWarnings returns the canary's warnings, and then those that only other nodes have, such as a port that is in use there.
func collectWarnings(canary observedNode, accepting []observedNode) []string {
	warnings := slices.Clone(canary.report.Warnings)
	seen := slices.Clone(warnings)
	for _, n := range accepting {
		for _, text := range n.report.Warnings {
			if !slices.Contains(seen, text) {
				seen = append(seen, text)
				warnings = append(warnings, "node "+n.name+": "+text)
			}
		}
	}
	return warnings[:min(len(warnings), 2*maxWarnings)]
}
