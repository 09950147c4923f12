package replica

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// COMPAT(0.3.0): without the header, a replica of 0.3.0 refuses the writes that have a role or a token.
func TestResponseOnPathWithRolesIsMarked(t *testing.T) {
	t.Parallel()
	w := httptest.NewRecorder()
	New(Options{}).serveForwarded(w, httptest.NewRequest(http.MethodPost, "/admin-with-roles", nil))
	if w.Header().Get("X-Weir-Forwarded") == "" {
		t.Errorf("got the headers %v", w.Header())
	}
}
