package replica

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

func TestFeatureCallIsServed(t *testing.T) {
	t.Parallel()
	p := New(Options{})
	p.Handle(admin.NewReplicaCall("/logins", func(_ context.Context, n int) (int, error) { return n + 1, nil }))
	w := httptest.NewRecorder()
	p.mux.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/logins", strings.NewReader("1")))
	if got := w.Body.String(); got != "2\n" {
		t.Errorf("got %q, want 2", got)
	}
}

func TestFeatureCannotReplaceBuiltInCall(t *testing.T) {
	t.Parallel()
	defer func() {
		if recover() == nil {
			t.Error("/limit was registered twice")
		}
	}()
	New(Options{}).Handle(admin.ReplicaCall{Path: "/limit"})
}
