package compat

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// Output returns what --json prints for a document that -o json prints as it is.
func Output(document any) any {
	switch d := document.(type) {
	case admin.ErrorBody:
		document = admin.ErrorBody{Error: oldError(d.Error)}
	case certs.List:
		document = d.Certificates
	case monitor.StatusReport:
		document = statusReport{
			Status:    d.Status,
			Healthy:   d.Healthy,
			Severity:  d.Severity,
			Coverage:  d.Coverage,
			Problems:  statusProblems(d.Problems),
			Notices:   d.Notices,
			Overrides: d.Overrides,
		}
	case monitor.Rates:
		document = rates{Rates: d, Problems: statusProblems(d.Problems)}
	}
	return Names.Value(document)
}

// statusReport is monitor.StatusReport in version 1.
type statusReport struct {
	monitor.Status
	Healthy  bool           `json:"well"`
	Severity admin.Severity `json:"severity"`
	admin.Coverage
	Problems  []statusProblem    `json:"troubles"`
	Notices   []admin.Problem    `json:"notices"`
	Overrides []servers.Override `json:"overrides,omitempty"`
}

// rates is monitor.Rates in version 1.
type rates struct {
	monitor.Rates
	Problems []statusProblem `json:"troubles"`
}

// statusProblem is a problem in the output of "weir status" and "weir top". Its text includes the cause.
type statusProblem struct {
	admin.Problem
	Of string `json:"of"` // the same as Problem.Component
}

func statusProblems(problems []admin.Problem) []statusProblem {
	list := []statusProblem{}
	for _, p := range problems {
		p.Text = p.Description()
		list = append(list, statusProblem{Problem: p, Of: p.Component})
	}
	return list
}
