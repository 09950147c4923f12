package transport

import "context"

type callerIDKey struct{}

// WithCallerID returns a context for CallerID.
func WithCallerID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, callerIDKey{}, id)
}

// CallerID returns the ID of the calling node, given the context of a handler that only members may call.
func CallerID(ctx context.Context) string {
	id, _ := ctx.Value(callerIDKey{}).(string)
	return id
}
