package servers

import (
	"cmp"
	"math"
	"strings"

	"github.com/weir-lb/weir/node/admin"
)

// The target of a change in the audit log is "UPSTREAM SERVER".

func describeAdd(a *admin.Action, _ admin.Params, body AddServerRequest) {
	a.Target = strings.TrimSpace(a.Target + " " + body.Server)
	a.Details = strings.Join(body.Args(), " ")
}

func describeEdit(a *admin.Action, _ admin.Params, edit ServerEdit) {
	details := edit.Args()
	if edit.Server != nil {
		details = append(details, "server="+*edit.Server)
	}
	if edit.AdminState != nil {
		details = append(details, "admin_state="+*edit.AdminState)
	}
	if edit.UntilGone {
		details = append(details, "until_gone")
	}
	a.Details = strings.Join(details, " ")
	a.Reason = cmp.Or(a.Reason, edit.Reason)
}

func describeReset(a *admin.Action, p admin.Params, _ admin.None) {
	a.Target = strings.TrimSpace(a.Target + " " + p["server"])
	if onlyAbsent, _ := p.Bool("absent"); onlyAbsent {
		a.Details = "absent addresses"
	}
}

func (svc *Service) describeUndo(a *admin.Action, p admin.Params, _ admin.None) {
	a.Target = ""
	a.Details = "change " + p["index"]
	index, err := ParseChangeIndex(p["index"])
	if err != nil || a.Caller.Rejection != nil {
		return
	}
	for _, change := range svc.recentChanges(math.MaxInt) {
		if change.Index == index {
			a.Target = change.Upstream + " " + change.Server
		}
	}
}
