package members

import (
	"encoding/json"
	"net/url"
	"strings"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
)

// The operations of this feature.
var (
	ListEndpoint = admin.Endpoint[admin.None, []Member]{
		Method:  "GET",
		Path:    "/nodes",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.Read,
		Summary: "List the nodes of the cluster; with info=true, also ask each for its details",
		Query:   []string{"info"},
	}
	PlusAPIEndpoint = admin.Endpoint[admin.None, json.RawMessage]{
		Method:  "GET",
		Path:    "/nodes/{node}/9/{path...}",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "Forward a GET request to a node's NGINX Plus API",
		Query:   []string{"fields", "key"},
	}
	DriftEndpoint = admin.Endpoint[admin.None, []ConfigComparison]{
		Method:  "GET",
		Path:    "/config/drift",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "Compare the configurations of all nodes",
	}
	RemoveEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "DELETE",
		Path:    "/nodes/{node}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "node.remove",
		Mode:    admin.Write,
		Summary: "Remove a node from the cluster permanently",
	}
	TransferEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "POST",
		Path:    "/cluster/transfer",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "cluster.transfer",
		Mode:    admin.Write,
		Summary: "Make another node the leader",
	}
	LeaveEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "POST",
		Path:    "/cluster/leave",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "cluster.leave",
		Mode:    admin.Write,
		Summary: "Remove this node from the cluster permanently",
	}
	RecoverEndpoint = admin.Endpoint[RecoverRequest, admin.Result]{
		Method:  "POST",
		Path:    "/cluster/recover",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "cluster.recover",
		Mode:    admin.Write,
		Summary: "Make this node the only voter, after the quorum is lost",
	}
	KeyRingsEndpoint = admin.Endpoint[admin.None, []KeyRing]{
		Method:  "GET",
		Path:    "/key-rings",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "List the key rings, without their secrets",
	}
	RotateKeysEndpoint = admin.Endpoint[RotateKeysRequest, admin.Result]{
		Method:  "POST",
		Path:    "/key-rings/rotate",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "keys.rotate",
		Mode:    admin.Write,
		Summary: "Generate a new key for key rings",
	}
)

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{
		ListEndpoint.Handle(svc.handleList),
		PlusAPIEndpoint.Handle(svc.handlePlusAPI),
		DriftEndpoint.Handle(func(r *admin.Request, _ admin.None) ([]ConfigComparison, error) {
			return compareConfigs(WithoutReplaced(svc.queryMembers(r.Context()))), nil
		}),
		RemoveEndpoint.HandleDescribed(svc.describeRemoval, func(r *admin.Request, _ admin.None) (admin.Result, error) {
			return svc.removeNode(r.Context(), r.Write, r.Params["node"])
		}),
		TransferEndpoint.Handle(func(r *admin.Request, _ admin.None) (admin.Result, error) {
			result, err := svc.transferLeadership(r.Context(), r.Write)
			r.Target = result.Leader
			return result, err
		}),
		LeaveEndpoint.HandleDescribed(svc.describeLeave, func(r *admin.Request, _ admin.None) (admin.Result, error) {
			return svc.removeNode(r.Context(), r.Write, string(svc.cluster.SelfID()))
		}),
		RecoverEndpoint.HandleDescribed(describeRecovery, func(r *admin.Request, body RecoverRequest) (admin.Result, error) {
			return svc.recoverQuorum(r.Context(), body.Cluster)
		}),
		KeyRingsEndpoint.Handle(func(*admin.Request, admin.None) ([]KeyRing, error) { return svc.KeyRings(), nil }),
		RotateKeysEndpoint.HandleDescribed(describeRotation, func(r *admin.Request, body RotateKeysRequest) (admin.Result, error) {
			result, err := svc.rotateKeys(r.Context(), r.Write, body.Rings)
			r.Target = strings.Join(result.Rings, " ")
			return result, err
		}),
	}
}

// describeRemoval names the node also if the request has its ID.
func (svc *Service) describeRemoval(a *admin.Action, p admin.Params, _ admin.None) {
	if n, known := svc.cluster.State().Node(state.NodeID(p["node"])); known {
		a.Target = n.Name
	}
}

func (svc *Service) describeLeave(a *admin.Action, _ admin.Params, _ admin.None) {
	a.Target = svc.env.SelfName()
}

func describeRecovery(a *admin.Action, _ admin.Params, body RecoverRequest) { a.Target = body.Cluster }

func describeRotation(a *admin.Action, _ admin.Params, body RotateKeysRequest) {
	a.Target = strings.Join(body.Rings, " ")
}

func (svc *Service) handleList(r *admin.Request, _ admin.None) ([]Member, error) {
	withInfo, err := r.Params.Bool("info")
	if err != nil {
		return nil, err
	}
	var problems map[string]string
	var probing task.Group // beside the query for details, so that a hung node costs only one timeout
	probing.Go(func() { problems = svc.cluster.AllNodeProblems() })
	var list []Member
	if withInfo {
		list = svc.queryMembers(r.Context())
	} else {
		list = svc.knownMembers()
	}
	probing.Wait()
	for i := range list {
		list[i].Problem = problems[list[i].ID]
	}
	return list, nil
}

func (svc *Service) handlePlusAPI(r *admin.Request, _ admin.None) (json.RawMessage, error) {
	node, err := svc.env.FindNode(r.Params["node"])
	if err != nil {
		return nil, err
	}
	target := strings.TrimSuffix("9/"+r.Params["path"]+"?"+r.URL.RawQuery, "?")
	if err := permitPlusAPI(r, target); err != nil {
		return nil, err
	}
	response, err := svc.env.CallAPI(r.Context(), node, target)
	r.Status = response.Status
	return response.Body, err
}

// permitPlusAPI returns an error unless the caller may read target. It parses target as the other node will, which checks no role.
func permitPlusAPI(r *admin.Request, target string) error {
	u, err := url.Parse("/" + target)
	if err != nil {
		return nil // that node reports it
	}
	path := strings.FieldsFunc(u.Path, func(c rune) bool { return c == '/' })
	return r.Admit(admin.PlusAPIAccess(r.Method, path[1:]))
}
