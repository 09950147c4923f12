package replica

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/weir-lb/weir/lb"
)

// An older primary would serve such a request as if the location had no roles, and the request no token.
func TestRequestWithRoleIsNotForwardedToOlderPrimary(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	mux.HandleFunc("POST /admin", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	olderPrimary := httptest.NewServer(mux)
	defer olderPrimary.Close()
	p := New(Options{})
	p.noKeepaliveTransport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", olderPrimary.Listener.Addr().String())
	}
	for _, tt := range []struct {
		client        lb.AdminClient
		authorization string
		want          error
	}{
		{authorization: "Bearer eyJ"},
		{authorization: "Bearer weir_1", want: errPrimaryLacksRoles},
		{client: lb.AdminClient{RequiresRole: true}, want: errPrimaryLacksRoles},
	} {
		r := httptest.NewRequestWithContext(lb.WithAdminClient(t.Context(), tt.client), http.MethodGet, "/api/9/http/keyvals", nil)
		r.Header.Set("Authorization", tt.authorization)
		w := httptest.NewRecorder()
		err := p.forwardToPrimary(w, r, adminEndpoint{Base: "/api"}, nil)
		if !errors.Is(err, tt.want) || (w.Code == http.StatusNoContent) != (tt.want == nil) {
			t.Errorf("%+v: got %v and status %d", tt, err, w.Code)
		}
	}
}
