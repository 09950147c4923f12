package monitor

import "github.com/weir-lb/weir/node/admin"

// NotifyTestEndpoint is served by package node/feature/notify, which commands cannot import. It needs the role admin, because the output of
// a program may hold its credentials.
var NotifyTestEndpoint = admin.Endpoint[admin.None, NotifyTestResult]{
	Method:  "POST",
	Path:    "/notify/test",
	Role:    admin.RoleAdmin,
	Right:   admin.RightManage,
	Action:  "notify.test",
	Mode:    admin.Command,
	Summary: "Run the notification programs of this node with a test message",
}

// NotifyTestResult has a run for each notify directive of a node.
type NotifyTestResult struct {
	Runs []NotifyTestRun `json:"runs"`
}

// NotifyTestRun is the result of one notification program.
type NotifyTestRun struct {
	Program string `json:"program"`
	Output  string `json:"output"`          // the end of its standard output and standard error
	Error   string `json:"error,omitempty"` // why it has failed
}
