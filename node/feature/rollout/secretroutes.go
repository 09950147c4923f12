package rollout

import (
	"github.com/weir-lb/weir/node/admin"
)

// The operations on stored secrets.
var (
	ListSecretsEndpoint = admin.Endpoint[admin.None, SecretList]{
		Method:  "GET",
		Path:    "/secrets",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Mode:    admin.ReadReplicated,
		Summary: "List the stored secrets, without their values",
	}
	SetSecretEndpoint = admin.Endpoint[SetSecretRequest, SecretResult]{
		Method:  "PUT",
		Path:    "/secrets/{name}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "secret.set",
		Mode:    admin.Write,
		Summary: "Store the value of a secret, and start a rollout if it is in use",

		ComparesRetries: true,
	}
	RemoveSecretEndpoint = admin.Endpoint[admin.None, SecretResult]{
		Method:  "DELETE",
		Path:    "/secrets/{name}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "secret.remove",
		Mode:    admin.Write,
		Summary: "Remove a secret that is not in use",
	}
)

func (s *Service) secretRoutes() []admin.Route {
	return []admin.Route{
		ListSecretsEndpoint.Handle(func(*admin.Request, admin.None) (SecretList, error) { return s.ListSecrets() }),
		SetSecretEndpoint.HandleDescribed(describeSecret[SetSecretRequest], func(r *admin.Request, body SetSecretRequest) (SecretResult, error) {
			name, err := ParseSecretName(r.Params["name"])
			if err != nil {
				return SecretResult{}, err
			}
			result, err := s.SetSecret(r.Context(), r.Write, name, body)
			r.OutcomePending = result.Rollout != nil
			if err == nil && result.Rollout == nil && !result.Changed {
				r.Details = "no change"
			}
			return result, err
		}),
		RemoveSecretEndpoint.HandleDescribed(describeSecret[admin.None], func(r *admin.Request, _ admin.None) (SecretResult, error) {
			name, err := ParseSecretName(r.Params["name"])
			if err != nil {
				return SecretResult{}, err
			}
			return s.RemoveSecret(r.Context(), r.Write, name)
		}),
	}
}

// describeSecret keeps an invalid name out of the audit log, because it may be a value.
func describeSecret[Body any](a *admin.Action, p admin.Params, _ Body) {
	name, err := ParseSecretName(p["name"])
	a.Target = name
	if err != nil {
		a.Target = "(invalid name)"
	}
}
