package admin

import (
	"context"

	"github.com/weir-lb/weir/internal/task"
)

// This file holds what services in higher layers, such as package rollout, need from the admin service.

// AddProblemSource adds a function that returns this node's problems for the health summary. It must be called before
// the cluster is opened.
func (svc *Service) AddProblemSource(source func() []Problem) {
	svc.monitor.problemSources = append(svc.monitor.problemSources, source)
}

// NewProblem returns a health problem of the given kind. It is for the functions passed to AddProblemSource.
func NewProblem(kind, object, text, cause string) Problem {
	return newProblem(kind, object, text, cause)
}

// Tasks returns the supervisor of this node's background tasks.
func (svc *Service) Tasks() *task.Supervisor { return svc.opts.Tasks }

// KnownNodes returns the nodes of the cluster as this node sees them, without contacting any.
func (svc *Service) KnownNodes() []Node { return svc.members() }

// WriteError converts the error of a write to the replicated state to an Error, if it is an expected one.
func (svc *Service) WriteError(ctx context.Context, err error) error {
	return svc.toError(ctx, err, msgNotAccepted)
}

// CatchUpForWrite waits until this node has applied all acknowledged writes. On failure it returns the error that a
// rejected write would get.
func (svc *Service) CatchUpForWrite(ctx context.Context) error {
	return svc.WriteError(ctx, svc.catchUp(ctx, quorumTimeout))
}
