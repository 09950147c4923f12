package access

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Require is the handler for `auth_require`. It rejects a request unless all values are true, regardless of `satisfy`.
type Require []requirement

// requirement is one auth_require or auth_jwt_require directive.
type requirement struct {
	values []*variable.Template
	status int
}

// NewRequire compiles the settings of a location.
func NewRequire(conf []config.Require, t *variable.Table) (Require, error) {
	return newRequirements(conf, t)
}

func newRequirements(conf []config.Require, t *variable.Table) (list []requirement, err error) {
	for _, c := range conf {
		q := requirement{status: c.Status}
		for _, value := range c.Values {
			text, err := variable.CompileConfig(t, value)
			if err != nil {
				return nil, err
			}
			q.values = append(q.values, text)
		}
		list = append(list, q)
	}
	return list, nil
}

// checkRequirements returns the status of the first unmet requirement, or 0 if all are met.
func checkRequirements(r *request.Request, list []requirement) int {
	for i := range list {
		for _, text := range list[i].values {
			if !variable.IsTrue(text.Value(r)) {
				r.Logf(errorlog.Error, `access is refused, since "%s" is "%s"`, text, text.Value(r))
				return list[i].status
			}
		}
	}
	return 0
}

// Serve implements request.Handler.
func (q Require) Serve(r *request.Request) request.Action {
	if r.Parent != nil { // the parent has already been authorized
		return request.Next
	}
	if status := checkRequirements(r, q); status != 0 {
		return r.Reject(status)
	}
	return request.Next
}
