package api

import (
	"net/http"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// authorize returns an error unless the API location of a request grants a right. write is the location's write=on.
func (s *Server) authorize(r *http.Request, write bool, right admin.Right) error {
	switch right {
	case admin.RightRead:
		return nil
	case admin.RightDetails:
		if !lb.AdminClientFrom(r.Context()).Details {
			return admin.Errorf(admin.DetailsDisabled,
				`client addresses, paths and key-value entries are hidden; add "details=on" to the "api" directive to show them`)
		}
		return s.checkPrivilegedRead(r)
	case admin.RightWrite:
		if write {
			return s.checkPrivilegedRead(r)
		}
		if isRead(r) {
			return admin.Errorf(admin.WriteDisabled,
				`the contents of the shared configuration are hidden; add "write=on" to the "api" directive to show them`)
		}
		return admin.Errorf(admin.WriteDisabled, `this API location is read-only; add "write=on" to the "api" directive to allow changes`)
	}
	return admin.Errorf(admin.Forbidden, `this operation is available only on the control socket; use the "weir" command on a node`)
}
