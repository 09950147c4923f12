package ingresscontroller

import (
	"fmt"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/ingress"
)

const checkAccess = "check the API server, and the permissions of the service account"

var problemKinds = admin.ProblemKinds{
	"ingress_watch": {Severity: admin.Warning, Component: "node", Action: checkAccess},
	"ingress_load":  {Severity: admin.Warning, Component: "node", Action: `correct the cause; "weir ingress check" tests the objects`},
	"ingress_write": {Severity: admin.Warning, Component: "node", Action: checkAccess},
	"ingress_membership": {Severity: admin.Warning, Component: "node",
		Action: "check the pods of the StatefulSet and their access to the API server; delete a pod and its claim if its volume is lost"},
	"ingress_closed": {Severity: admin.Notice, Component: "traffic",
		Action: `run "kubectl get events -A --field-selector reason=Rejected", and correct the Ingresses`},
}

// Problems implements admin.Feature.
func (c *Controller) Problems() (list []admin.Problem) {
	s := c.active.Load()
	add := func(kind, text string, err error) {
		p := problemKinds.New(kind, "", text, err.Error())
		if s == nil && kind != "ingress_write" {
			p.Severity = admin.Critical
			p.Text += ", so the replica is not ready"
		}
		list = append(list, p)
	}
	if err := c.objects.watchErr(); err != nil {
		add("ingress_watch", "the Ingress controller cannot watch the API server", err)
	}
	if err := c.loadErr.Load(); err != nil {
		add("ingress_load", "the Ingress controller cannot apply the current objects", *err)
	}
	if err := c.writeErr.Load(); err != nil {
		add("ingress_write", "the Ingress controller cannot write status and Events", *err)
	}
	if s == nil {
		return list
	}
	var closed []*ingress.Report
	for _, r := range s.Reports {
		if r.IsClosed() {
			closed = append(closed, r)
		}
	}
	if len(closed) > 0 {
		text := fmt.Sprintf("Ingress %s has paths that return 503", closed[0].Ref())
		if len(closed) > 1 {
			text = fmt.Sprintf("%d Ingresses have paths that return 503, such as %s", len(closed), closed[0].Ref())
		}
		list = append(list, problemKinds.New("ingress_closed", "", text, worstFindings(closed[0])[0].String()))
	}
	return list
}
