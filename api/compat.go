package api

import "github.com/weir-lb/weir/node/admin/compat"

// serveVersion1 serves weir/1.
func (c *apiCall) serveVersion1(path []string) (any, error) {
	if path[0] != compat.APIVersion {
		return nil, notFound("UnknownVersion", "version")
	}
	if err := c.requireAdminService(); err != nil {
		return nil, err
	}
	r := compat.APIRequest{
		Request:      c.request,
		ReadJSONBody: c.readJSONBody,
		Reason:       c.changeReason,
	}
	response, err := compat.ServeAPI(c.admin.Table, c.admin.Env, r, path[1:])
	c.successStatus = r.Status
	return response, err
}

// The NGINX Plus API and weir/1 were released with the same errors.

// plusError gives the error of a write the status and code that NGINX Plus clients expect.
func plusError(err error) error { return compat.PlusError(err) }

// errorResponse returns the status and the body that report an error.
func errorResponse(err error) (status int, body any) { return compat.APIErrorResponse(err) }
