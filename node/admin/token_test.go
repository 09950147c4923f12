package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// cutOffTokens knows every token as an admin's, but cannot reach a quorum to confirm it.
type cutOffTokens struct{}

func (cutOffTokens) Authenticate(context.Context, string) (string, Role, error) {
	return "ci", RoleAdmin, nil
}

func (cutOffTokens) ConfirmToken(ctx context.Context, _ string) error {
	<-ctx.Done()
	return Errorf(NoQuorum, "no quorum")
}

func TestUnconfirmedTokenSeesNoDetails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Request{Request: httptest.NewRequest(http.MethodGet, "/", nil), Caller: Caller{Role: RoleAdmin}, tokens: cutOffTokens{}}
		started := time.Now()
		if err := r.PermitDetails(); CodeOf(err) != NoQuorum || time.Since(started) > time.Second {
			t.Errorf("got %v after %s, want NoQuorum within a second", err, time.Since(started))
		}
		if err := r.PermitPart(RoleViewer, RightRead); err != nil {
			t.Errorf("a viewer's part: %v", err)
		}
	})
}
