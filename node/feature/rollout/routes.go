package rollout

import (
	"cmp"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
)

// The operations of this feature.
var (
	StatusEndpoint = admin.Endpoint[admin.None, Status]{
		Method:  "GET",
		Path:    "/config",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.ReadReplicated,
		Summary: "Get the versions of the shared configuration, the latest rollout and each node's state",
		Query:   []string{"rollout"},
	}
	ShowEndpoint = admin.Endpoint[admin.None, VersionContents]{
		Method:  "GET",
		Path:    "/config/versions/{version}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightWrite,
		Mode:    admin.ReadReplicated,
		Summary: "Get the files of a version; 0 is the current one",
	}
	DiffEndpoint = admin.Endpoint[admin.None, Diff]{
		Method:  "GET",
		Path:    "/config/versions/{version}/diff",
		Role:    admin.RoleAdmin,
		Right:   admin.RightWrite,
		Mode:    admin.ReadReplicated,
		Summary: "Compare a version with an earlier one",
		Query:   []string{"from"},
	}
	DiffFilesEndpoint = admin.Endpoint[bundle.Bundle, Diff]{
		Method:       "POST",
		Path:         "/config/diff",
		Role:         admin.RoleAdmin,
		Right:        admin.RightManage,
		Mode:         admin.ReadReplicated,
		Summary:      "Compare the current version with files",
		MaxBodyBytes: MaxRequestBytes,
	}
	ApplyEndpoint = admin.Endpoint[ApplyRequest, Result]{
		Method:       "POST",
		Path:         "/config/versions",
		Role:         admin.RoleAdmin,
		Right:        admin.RightWrite,
		Action:       "config.apply",
		Mode:         admin.Write,
		Summary:      "Store a version and start its rollout",
		MaxBodyBytes: MaxRequestBytes,

		ComparesRetries: true,
	}
	RollbackEndpoint = admin.Endpoint[RollbackRequest, Result]{
		Method:  "POST",
		Path:    "/config/rollback",
		Role:    admin.RoleAdmin,
		Right:   admin.RightWrite,
		Action:  "config.rollback",
		Mode:    admin.Write,
		Summary: "Activate a stored version, or abort the rollout",

		ComparesRetries: true, // by the version, which is its target
	}
	AwaitEndpoint = admin.Endpoint[admin.None, Rollout]{
		Method:  "GET",
		Path:    "/config/rollouts/{id}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Summary: "Get a recent rollout; with after=PHASE, wait a few seconds for it to leave that phase",
		Query:   []string{"after"},
	}
)

// Routes implements admin.Feature.
func (s *Service) Routes() []admin.Route {
	return append([]admin.Route{
		StatusEndpoint.Handle(s.handleStatus),
		ShowEndpoint.Handle(s.handleShow),
		ExportEndpoint.Handle(s.handleExport),
		MatchEndpoint.Handle(s.handleMatch),
		DiffEndpoint.Handle(s.handleDiff),
		DiffFilesEndpoint.Handle(func(_ *admin.Request, b bundle.Bundle) (Diff, error) { return s.DiffWithCurrent(&b) }),
		ApplyEndpoint.HandleDescribed(describeApply, s.handleApply),
		RollbackEndpoint.HandleDescribed(describeRollback, func(r *admin.Request, body RollbackRequest) (Result, error) {
			result, err := s.rollbackOrForward(r.Context(), r.Write, body)
			return auditResult(r, result, err)
		}),
		AwaitEndpoint.Handle(func(r *admin.Request, _ admin.None) (Rollout, error) {
			return s.awaitOrForward(r.Context(), r.Params["id"], Phase(r.Params["after"]))
		}),
	}, s.secretRoutes()...)
}

// Controllers implements admin.Feature.
func (s *Service) Controllers() []admin.Controller {
	return []admin.Controller{{Name: "configuration rollout", Run: s.Run, PrimaryOnly: true}}
}

// Standalone is the admin.Feature of a node without a cluster, which has no Service. Its operations fail with admin.NoCluster.
type Standalone struct{ admin.BaseFeature }

// Routes implements admin.Feature.
func (Standalone) Routes() []admin.Route {
	err := admin.Errorf(admin.NoCluster, `a shared configuration requires a "cluster" block and a "shared_config" block in the node's own file`)
	secretErr := admin.Errorf(admin.NoCluster, "secrets can be stored only for a shared configuration; %v", err)
	routes := new(Service).Routes()
	for i := range routes {
		if strings.HasPrefix(routes[i].Path, ListSecretsEndpoint.Path) {
			routes[i] = routes[i].Unavailable(secretErr)
		} else {
			routes[i] = routes[i].Unavailable(err)
		}
	}
	return routes
}

func (s *Service) handleStatus(r *admin.Request, _ admin.None) (Status, error) {
	status, err := s.Status(r.Context())
	if id := r.Params["rollout"]; id != "" && err == nil {
		var selected Rollout
		selected, err = s.AwaitRollout(r.Context(), id, "")
		status.Rollout = &selected
	}
	if r.PermitPart(admin.RoleAdmin, admin.RightWrite) != nil {
		status.Redact()
	}
	return status, err
}

func (s *Service) handleShow(r *admin.Request, _ admin.None) (VersionContents, error) {
	number, err := ParseVersion(r.Params["version"])
	if err != nil {
		return VersionContents{}, err
	}
	return s.ShowVersion(number)
}

func (s *Service) handleDiff(r *admin.Request, _ admin.None) (Diff, error) {
	to, toErr := ParseVersion(r.Params["version"])
	from, fromErr := ParseVersion(cmp.Or(r.Params["from"], "0"))
	if err := cmp.Or(toErr, fromErr); err != nil {
		return Diff{}, err
	}
	return s.Diff(from, to)
}

func (s *Service) handleApply(r *admin.Request, body ApplyRequest) (Result, error) {
	if err := body.AddStandardIncludes(); err != nil {
		return Result{}, admin.Errorf(admin.BadRequest, "%v", err)
	}
	result, err := s.Apply(r.Context(), r.Write, &body)
	return auditResult(r, result, err)
}

// The kinds of problems and notices.
const (
	KindConfigVersionNotActive = "version_not_active"
	KindConfigRollout          = "rollout"
)

var problemKinds = admin.ProblemKinds{
	KindConfigVersionNotActive: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `"weir config status" shows the error; correct the node's own file and reload it, or apply a corrected version`,
	},
	KindConfigRollout: {
		Severity:  admin.Notice,
		Component: "cluster",
		Action:    `see "weir config status"`,
	},
}
