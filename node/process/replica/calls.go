package replica

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// Handle makes the primary serve a feature's call. It panics if the path is in use.
func (p *Replicator) Handle(call admin.ReplicaCall) {
	p.mux.HandleFunc("POST "+call.Path, p.callHandler(call))
}

func (p *Replicator) callHandler(call admin.ReplicaCall) http.HandlerFunc {
	return jsonHandler(p, func(request json.RawMessage) any {
		response, err := call.Serve(context.Background(), request)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		return response
	})
}

// IsReplica implements admin.Primary.
func (p *Replicator) IsReplica() bool {
	return p.currentRole(context.Background(), false) != rolePrimary
}

// CallPrimary implements admin.Primary.
func (p *Replicator) CallPrimary(ctx context.Context, path string, request, response any) error {
	if p.currentRole(ctx, false) != roleConnectedReplica {
		return errors.New("this old process of an upgrade is not connected to the new one")
	}
	return p.postToPrimary(ctx, path, request, response)
}

// NotifyPrimary implements admin.Primary.
func (p *Replicator) NotifyPrimary(path string, request any, maxWait time.Duration) (isReplica bool) {
	if !p.IsReplica() {
		return false
	}
	done := make(chan struct{})
	go p.Tasks.Do("call to the new process", func() {
		defer close(done)
		p.callPrimary(path, request, new(json.RawMessage), true)
	})
	select {
	case <-done:
	case <-time.After(maxWait):
	}
	return true
}
