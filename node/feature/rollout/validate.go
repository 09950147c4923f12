package rollout

import "context"

// validationResult is the result of testing a rollout's new configuration on this node.
type validationResult struct {
	rolloutID       string
	rejectionReason string
	warnings        []string
}

func (s *Service) validate(ctx context.Context, r *storedRollout) {
	result := validationResult{rolloutID: r.ID}
	b, err := readBundle(s.Store, &r.Candidate)
	if err == nil {
		result.warnings, err = s.Host.Validate(ctx, b)
	}
	result.rejectionReason = errorText(err)
	result.warnings = result.warnings[:min(len(result.warnings), maxWarnings)]
	for i, w := range result.warnings {
		result.warnings[i] = truncate(w, maxWarningLen)
	}
	if ctx.Err() == nil {
		s.localState.update(func() { s.localState.validation = result })
	}
}
