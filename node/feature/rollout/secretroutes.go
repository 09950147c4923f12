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
		SetSecretEndpoint.Handle(func(r *admin.Request, body SetSecretRequest) (SecretResult, error) {
			name, err := secretNameIn(r)
			if err != nil {
				return SecretResult{}, err
			}
			return s.SetSecret(r.Context(), r.Write, name, body)
		}),
		RemoveSecretEndpoint.Handle(func(r *admin.Request, _ admin.None) (SecretResult, error) {
			name, err := secretNameIn(r)
			if err != nil {
				return SecretResult{}, err
			}
			return s.RemoveSecret(r.Context(), r.Write, name)
		}),
	}
}

// secretNameIn returns the name in the path of r, and makes it the target in the audit log. An invalid one is kept out of that log.
func secretNameIn(r *admin.Request) (string, error) {
	name, err := ParseSecretName(r.Params["name"])
	r.Target = name
	if err != nil {
		r.Target = "(invalid name)"
	}
	return name, err
}
