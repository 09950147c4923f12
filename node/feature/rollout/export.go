package rollout

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
)

// ExportEndpoint returns private keys and passwords, so it is restricted and audited like a backup, which has them too.
var ExportEndpoint = admin.Endpoint[admin.None, Export]{
	Method:  "GET",
	Path:    "/config/versions/{version}/export",
	Role:    admin.RoleAdmin,
	Right:   admin.RightLocal,
	Action:  "config.export",
	Mode:    admin.ReadReplicated,
	Summary: "Get the files of a version as they were applied, with their keys and passwords; 0 is the current one",
}

// Export holds the unredacted files of a version, without the values of stored secrets.
type Export struct {
	Version int `json:"version"`
	bundle.Bundle
}

func (s *Service) handleExport(r *admin.Request, _ admin.None) (Export, error) {
	number, err := ParseVersion(r.Params["version"])
	if err != nil {
		return Export{}, err
	}
	v, b, err := s.loadVersion(number)
	if err != nil {
		return Export{}, err
	}
	r.Target = versionTarget(v.Number)
	return Export{Version: v.Number, Bundle: *b}, nil
}
