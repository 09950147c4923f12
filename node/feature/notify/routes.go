package notify

import (
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// Routes implements admin.Feature.
func (s *Service) Routes() []admin.Route {
	return []admin.Route{monitor.NotifyTestEndpoint.Handle(s.handleTest)}
}

// handleTest runs each program of this node with a test message, whichever node is the sender.
func (s *Service) handleTest(r *admin.Request, _ admin.None) (monitor.NotifyTestResult, error) {
	channels := s.currentChannels()
	if len(channels) == 0 {
		return monitor.NotifyTestResult{}, admin.Errorf(admin.Conflict, `the configuration of this node has no "notify" directive`)
	}
	m := s.newMessage()
	m.addTest("notifications from " + s.subject() + " work")
	runs := make([]monitor.NotifyTestRun, len(channels))
	var running task.Group
	for i, c := range channels {
		running.Go(func() {
			output, err := c.runProgram(r.Context(), m)
			runs[i] = monitor.NotifyTestRun{Program: c.config().Path, Output: output}
			if err != nil {
				runs[i].Error = err.Error()
			}
		})
	}
	running.Wait()
	return monitor.NotifyTestResult{Runs: runs}, nil
}
