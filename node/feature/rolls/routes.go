// Package rolls keeps what "weir upstream roll" reports, and acts on it.
package rolls

import (
	"github.com/weir-lb/weir/internal/rollreport"
	"github.com/weir-lb/weir/node/admin"
)

// maxReportBytes is enough for rollreport.MaxAddresses.
const maxReportBytes = 4 << 20

// The operations of this feature. A node of version 0.2.0 or older responds to each with admin.NotFound.
var (
	// ReportEndpoint replaces the upstream's last roll. A roll of several upstreams reports only to the one that it was started for.
	// It fails with admin.Conflict for a late report: one that would revive a roll that has ended, or end another one that is running. It
	// also fails while the cluster has a node of version 0.1.0. A roll should go on without reports then.
	ReportEndpoint = admin.Endpoint[rollreport.Report, admin.Result]{
		Method:       "PUT",
		Path:         "/upstreams/{upstream}/roll",
		Role:         admin.RoleOperator,
		Right:        admin.RightManage,
		Action:       "roll.report",
		Mode:         admin.Write,
		Summary:      "Report the progress of a roll",
		MaxBodyBytes: maxReportBytes,
	}
	// GetEndpoint fails with admin.NotFound if no roll of the upstream is known.
	GetEndpoint = admin.Endpoint[admin.None, rollreport.Roll]{
		Method:  "GET",
		Path:    "/upstreams/{upstream}/roll",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.ReadReplicated,
		Summary: "Get the last roll of an upstream",
	}
	// DeleteEndpoint changes no admin state. It also succeeds if there is no roll.
	DeleteEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "DELETE",
		Path:    "/upstreams/{upstream}/roll",
		Role:    admin.RoleOperator,
		Right:   admin.RightManage,
		Action:  "roll.delete",
		Mode:    admin.Write,
		Summary: "Forget the last roll of an upstream",
	}
)
