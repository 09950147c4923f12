package compat

import (
	"testing"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

func TestDrainUntilGoneIsNotSentAsPlainDrain(t *testing.T) {
	t.Parallel()
	if text, err := (SocketClient{}).Marshal(servers.ServerEdit{UntilGone: true}); admin.CodeOf(err) != admin.BadRequest {
		t.Errorf("got %s, %v", text, err)
	}
}
