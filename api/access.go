package api

// accessObject says what an API location allows, so that a client need not find out from errors.
type accessObject struct {
	Write   bool `json:"write"`
	Details bool `json:"details"`
}

func getAccess(c *apiCall) (any, error) {
	return accessObject{Write: c.writeAllowed, Details: c.checkDetailsAccess() == nil}, nil
}
