package transport

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// oneToken is a JoinHandler that knows one token, and echoes requests.
type oneToken struct {
	key      ed25519.PublicKey
	failures *testLog
}

func (h oneToken) TokenHash(id string) []byte {
	if id != JoinTokenID(h.key) {
		return nil
	}
	return JoinKeyHash(h.key)
}

func (oneToken) ServeJoin(_ context.Context, _ string, from netip.Addr, request []byte) []byte {
	return fmt.Appendf(nil, "%s from %s", request, from)
}

func (h oneToken) JoinHandshakeFailed(_ string, _ netip.Addr, err error) { h.failures.log(err.Error()) }

func startWithToken(t *testing.T, o Options) (testNode, *JoinClient, *testLog) {
	t.Helper()
	secret := NewSecret()
	holder := NewIdentity()
	handler := oneToken{key: holder.PublicKey(), failures: newTestLog()}
	o.Secrets = []*Secret{secret}
	o.JoinHandler = handler
	o.RPCHandlers = map[string]Handler{"echo": echo}
	client := &JoinClient{Cluster: "shop", CAKey: secret.CAPublicKey(), Key: holder.PrivateKey, From: netip.MustParseAddr("127.0.0.2")}
	return start(t, o), client, handler.failures
}

func TestJoinAuthenticatesBothSides(t *testing.T) {
	t.Parallel()
	ctx := timeoutContext(t)
	member, client, failures := startWithToken(t, Options{})
	if got, err := client.Call(ctx, member.addr, []byte("hello")); err != nil || string(got) != "hello from 127.0.0.2" {
		t.Errorf("got %q, %v", got, err)
	}

	impostor := start(t, Options{Secrets: []*Secret{NewSecret()}, JoinHandler: member.opts.JoinHandler})
	if _, err := client.Call(ctx, impostor.addr, nil); !errors.As(err, new(*ClusterMismatchError)) {
		t.Errorf("a node with another secret: got %v", err)
	}
	failures.waitFor(t, "rejects this node's certificate")

	older := start(t, Options{Secrets: member.opts.Secrets})
	if _, err := client.Call(ctx, older.addr, nil); !errors.Is(err, ErrUnknownJoinToken) {
		t.Errorf("a node without tokens: got %v", err)
	}

	stranger := *client
	stranger.Key = NewIdentity().PrivateKey
	if _, err := stranger.Call(ctx, member.addr, nil); !errors.Is(err, ErrUnknownJoinToken) {
		t.Errorf("another token: got %v", err)
	}
	failures.waitFor(t, "unknown")

	conf, err := stranger.tlsConfig()
	if err != nil {
		t.Fatal(err)
	}
	conf.ServerName = JoinTokenID(client.Key.Public().(ed25519.PublicKey))
	if got, err := exchangeFrames(ctx, member.addr, conf, []byte("hello")); err == nil {
		t.Errorf("the ID of a token without its key: got %q", got)
	}
	failures.waitFor(t, "does not hold the join token")
}

func exchangeFrames(ctx context.Context, addr string, conf *tls.Config, request []byte) ([]byte, error) {
	c, err := (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := writeFrame(c, request); err != nil {
		return nil, err
	}
	return readFrame(c)
}

func TestJoinTokenOpensNoOtherProtocol(t *testing.T) {
	t.Parallel()
	member, client, _ := startWithToken(t, Options{})
	request, _ := (&rpcRequest{method: "echo", timeoutMS: 1000}).encode()
	for _, protocols := range [][]string{{protocolRPC}, {protocolRaft}, {protocolGossip}, {}, {protocolRPC, protocolJoin}} {
		conf, err := client.tlsConfig()
		if err != nil {
			t.Fatal(err)
		}
		conf.NextProtos = protocols
		got, err := exchangeFrames(timeoutContext(t), member.addr, conf, request)
		if err == nil && (len(protocols) < 2 || !strings.HasSuffix(string(got), "from 127.0.0.1")) {
			t.Errorf("%q: got %q", protocols, got)
		}
	}
}

func TestJoinObeysAllowList(t *testing.T) {
	t.Parallel()
	member, client, _ := startWithToken(t, Options{AllowAddr: func(a netip.Addr) bool { return a.String() == "127.0.0.1" }})
	if got, err := client.Call(timeoutContext(t), member.addr, nil); err == nil || member.BlockedConnCount() != 1 {
		t.Errorf("got %q, %v", got, err)
	}
}
