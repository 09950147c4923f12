package replica

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

func TestFeatureCallPrecedesDeprecatedOption(t *testing.T) {
	t.Parallel()
	p := New(Options{OnReplicaLoginRequest: func(_ context.Context, body []byte) ([]byte, error) { return body, nil }})
	expect := func(want string) {
		t.Helper()
		w := httptest.NewRecorder()
		p.mux.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/logins", strings.NewReader("1")))
		if got := w.Body.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("1\n")
	p.Handle(admin.NewReplicaCall("/logins", func(_ context.Context, n int) (int, error) { return n + 1, nil }))
	expect("2\n")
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
