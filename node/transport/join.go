package transport

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/internal/host"
)

// A machine with a single-use join token lacks the cluster secret, so it cannot issue itself a node certificate. It connects with
// protocolJoin instead, and sends the token's ID as the TLS server name. The handshake authenticates both sides: the member by
// the public key of the cluster's CA, and the client by the token's key. The connection then carries one request and its response.
//
// A member that does not know the ID continues as for any other client, and the handshake fails for lack of a common protocol.

// JoinHandler serves the holders of single-use join tokens. Its methods are called concurrently.
type JoinHandler interface {
	// TokenHash returns the JoinKeyHash of the token with an ID, or nil. id comes from an unauthenticated client.
	TokenHash(id string) []byte
	// ServeJoin returns the response to a client that has proven that it holds the token.
	ServeJoin(ctx context.Context, id string, from netip.Addr, request []byte) []byte
	// JoinHandshakeFailed reports a client that has named a token, but has not proven that it holds it.
	JoinHandshakeFailed(id string, from netip.Addr, err error)
}

// JoinKeyHash returns the hash by which the members recognize the public key of a join token.
func JoinKeyHash(key ed25519.PublicKey) []byte {
	hash := sha256.Sum256(key)
	return hash[:]
}

// JoinTokenID returns the ID of the join token with a public key. It is not secret.
func JoinTokenID(key ed25519.PublicKey) string { return hex.EncodeToString(JoinKeyHash(key)[:8]) }

// ErrUnknownJoinToken means that a node does not know a join token.
var ErrUnknownJoinToken = errors.New("the join token is unknown")

var errWrongJoinKey = errors.New("the client does not hold the join token that it names")

// joinServerConfig returns the TLS configuration for a client that names a known join token, and nil for all others.
func (l *Link) joinServerConfig(hello *tls.ClientHelloInfo) *tls.Config {
	handler := l.opts.JoinHandler
	if handler == nil || !slices.Contains(hello.SupportedProtos, protocolJoin) {
		return nil
	}
	hash := handler.TokenHash(hello.ServerName)
	if hash == nil {
		handler.JoinHandshakeFailed(hello.ServerName, remoteIP(hello.Conn), ErrUnknownJoinToken)
		return nil
	}
	conf := l.tlsConfig(nil, protocolJoin)
	conf.VerifyConnection = func(s tls.ConnectionState) error {
		key, _ := s.PeerCertificates[0].PublicKey.(ed25519.PublicKey) // ClientAuth requires a certificate
		if subtle.ConstantTimeCompare(JoinKeyHash(key), hash) != 1 {
			return errWrongJoinKey
		}
		return nil
	}
	return conf
}

// reportJoinHandshakeError passes on why the handshake for a known join token has failed, unless the client has only disconnected.
func (l *Link) reportJoinHandshakeError(raw net.Conn, id string, err error) {
	switch {
	case errors.Is(err, errWrongJoinKey):
		l.opts.JoinHandler.JoinHandshakeFailed(id, remoteIP(raw), errWrongJoinKey)
	case isRemoteAlert(err):
		l.opts.JoinHandler.JoinHandshakeFailed(id, remoteIP(raw), errors.New("the client rejects this node's certificate"))
	}
}

// serveJoin serves the one request of a join connection, and closes it.
func (l *Link) serveJoin(t *tls.Conn) {
	defer t.Close()
	ctx, cancel := context.WithTimeout(l.ctx, frameTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = t.Close() })()
	request, err := readFrame(t)
	if err != nil {
		return
	}
	response := l.opts.JoinHandler.ServeJoin(ctx, t.ConnectionState().ServerName, remoteIP(t), request)
	_ = writeFrame(t, response) // the client repeats a request whose response is lost
}

func remoteIP(c net.Conn) netip.Addr {
	at, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // the address of a TCP connection is valid
	return at.Addr().Unmap()
}

// isRemoteAlert reports whether the other side has ended a TLS handshake with an alert.
func isRemoteAlert(err error) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op == "remote error"
}

// JoinClient calls the members of a cluster with a single-use join token.
type JoinClient struct {
	Host    host.Host
	Cluster string
	CAKey   ed25519.PublicKey // Secret.CAPublicKey of the cluster
	Key     ed25519.PrivateKey
	From    netip.Addr // the source address of the connections
}

// Call sends a request to the member at addr and returns the response. The error may be ErrUnknownJoinToken or a
// *ClusterMismatchError. Neither the request nor the token's certificate reaches a node that lacks the cluster secret.
func (c *JoinClient) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout+frameTimeout)
	defer cancel()
	t, err := c.dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer t.Close()
	defer context.AfterFunc(ctx, func() { _ = t.Close() })()
	var response []byte
	err = writeFrame(t, request)
	if err == nil {
		response, err = readFrame(t)
	}
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return response, nil
}

func (c *JoinClient) dial(ctx context.Context, addr string) (*tls.Conn, error) {
	conf, err := c.tlsConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	d := net.Dialer{LocalAddr: sourceAddr(&net.TCPAddr{IP: c.From.AsSlice(), Zone: c.From.Zone()}, addr), Control: setDialOptions}
	raw, err := c.Host.Dialer(d)(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	t := tls.Client(raw, conf)
	err = t.HandshakeContext(ctx)
	if err == nil {
		return t, nil
	}
	_ = raw.Close() // the handshake error is returned
	if isRemoteAlert(err) {
		return nil, ErrUnknownJoinToken
	}
	return nil, err
}

func (c *JoinClient) tlsConfig() (*tls.Config, error) {
	publicKey := c.Key.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: certNotBefore(), NotAfter: certNotAfter()}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, publicKey, c.Key)
	if err != nil {
		return nil, fmt.Errorf("create the certificate of the join token: %w", err)
	}
	pinned := &certAuthority{cert: &x509.Certificate{PublicKeyAlgorithm: x509.Ed25519, PublicKey: c.CAKey}}
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: c.Key}},
		NextProtos:   []string{protocolJoin},
		ServerName:   JoinTokenID(publicKey),
		// The server name is no host name: verifyNode checks the certificate's signer and cluster.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			_, err := verifyNode(s.PeerCertificates, []*certAuthority{pinned}, c.Cluster)
			return err
		},
	}, nil
}
