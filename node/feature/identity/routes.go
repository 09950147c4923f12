// Package identity keeps the cluster's identity: a CA that signs the certificate of each node's API port, and that clients pin.
//
//	routes.go    the operations
//	service.go   creates the identity when a node first needs it
//	document.go  the replicated document, and what a restore does with it
//	leaf.go      this node's certificate
package identity

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// The operations of this feature.
var (
	GetEndpoint = admin.Endpoint[admin.None, Identity]{
		Method:  "GET",
		Path:    "/cluster/identity",
		Role:    admin.RoleViewer,
		Right:   admin.RightManage,
		Mode:    admin.ReadReplicated,
		Summary: "Get the pin and the CA certificate of the API ports",
	}
	RotateEndpoint = admin.Endpoint[admin.None, RotateResult]{
		Method:  "POST",
		Path:    "/cluster/identity/rotate",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "identity.rotate",
		Mode:    admin.Write,
		Summary: "Replace the cluster's identity; all clients then need the new pin",
	}
)

// Identity is the public part of the cluster's identity.
type Identity struct {
	Pin         string    `json:"pin"`
	Certificate string    `json:"certificate"` // of the CA, in PEM
	Created     time.Time `json:"created"`
}

// RotateResult is the result of RotateEndpoint.
type RotateResult struct {
	admin.Result
	Identity
}

// Pin returns the pin of a CA certificate: "sha256:" and the hash of its SubjectPublicKeyInfo.
func Pin(ca *x509.Certificate) string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256(ca.RawSubjectPublicKeyInfo))
}

func (s *stored) public() Identity {
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate})
	return Identity{Pin: s.pin(), Certificate: string(text), Created: s.Created}
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{GetEndpoint.Handle(svc.handleGet), RotateEndpoint.Handle(svc.handleRotate)}
}

func (svc *Service) handleGet(r *admin.Request, _ admin.None) (Identity, error) {
	identity, err := svc.readOrCreate(r.Context())
	if err != nil {
		return Identity{}, err
	}
	return identity.public(), nil
}

func (svc *Service) handleRotate(r *admin.Request, _ admin.None) (RotateResult, error) {
	if err := svc.checkCanStore(); err != nil {
		return RotateResult{}, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), admin.QuorumTimeout)
	defer cancel()
	identity, revision, err := rotate(ctx, svc.issuer.store, r.Write.RequestID)
	if err != nil {
		return RotateResult{}, svc.writer.WriteError(r.Context(), err)
	}
	r.Target = identity.pin()
	svc.env.Log.Logf(errorlog.Notice, 0, "cluster identity: replaced by %s; the new pin is %s", r.Actor, identity.pin())
	result := RotateResult{Result: admin.Result{Index: revision}, Identity: identity.public()}
	if behind := svc.writer.UnconfirmedNodes(r.Context(), revision); len(behind) > 0 {
		result.Note = admin.NotInEffectNote(behind)
	}
	return result, nil
}

// rotate replaces the identity, unless this request has already done so. It also replaces one that is damaged.
func rotate(ctx context.Context, s *store.Store, requestID string) (next stored, revision uint64, err error) {
	for {
		if err := s.Sync(ctx); err != nil {
			return stored{}, 0, err
		}
		current, revision, _ := document.Read(s) // the write refuses to replace a newer format
		if current.RequestID == requestID {
			return current, revision, nil
		}
		next, err := generate()
		if err != nil {
			return stored{}, 0, err
		}
		next.RequestID = requestID
		next.retire(append(current.Retired, current.pin())...)
		revision, err = s.Write(ctx, document.Put(&next).If(revision))
		if !errors.Is(err, store.ErrConflict) {
			return next, revision, err
		}
	}
}
