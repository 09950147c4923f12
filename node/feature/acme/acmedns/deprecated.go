package acmedns

import (
	"net"
	"net/http"

	"github.com/weir-lb/weir/config"
)

// NewDialer returns a dialer for the real machine.
//
// Deprecated: Use Env.Dialer.
func NewDialer(conf *config.Resolver) *net.Dialer {
	return &net.Dialer{Timeout: dialTimeout, Resolver: Env{Resolver: conf}.newNetResolver()}
}

// NewResolver calls Env.NewResolver for the real machine.
//
// Deprecated: Use Env.NewResolver.
func NewResolver(conf *config.Resolver) *Resolver { return Env{Resolver: conf}.NewResolver() }

// NewChecker calls Env.NewChecker for the real machine.
//
// Deprecated: Use Env.NewChecker.
func NewChecker(resolver *config.Resolver) *Checker { return Env{Resolver: resolver}.NewChecker() }

// NewUpdater calls Env.NewUpdater for the real machine.
//
// Deprecated: Use Env.NewUpdater.
func NewUpdater(conf *config.DNSProvider, tsigSecret []byte, resolver *config.Resolver) Provider {
	return Env{Resolver: resolver}.NewUpdater(conf, tsigSecret)
}

// NewHook calls Env.NewHook for the real machine.
//
// Deprecated: Use Env.NewHook.
func NewHook(conf *config.DNSProvider, program string, resolver *config.Resolver) (Provider, error) {
	return Env{Resolver: resolver}.NewHook(conf, program)
}

// NewCloudflare calls Env.NewCloudflare for the real machine.
//
// Deprecated: Use Env.NewCloudflare.
func NewCloudflare(conf *config.DNSProvider, tokenFile []byte, resolver *config.Resolver, transport http.RoundTripper) (Provider, error) {
	return Env{Resolver: resolver}.NewCloudflare(conf, tokenFile, transport)
}
