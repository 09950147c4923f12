package lb

import (
	"context"
	"net/http"
	"net/netip"
	"os"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/yield"
)

// Options configures a Balancer.
type Options struct {
	Logs        *errorlog.OutputSet // opens log files; if nil, none are opened
	Log         *errorlog.Logger    // the main error log
	Tasks       *task.Supervisor    // recovers panics of background tasks; may be nil
	Host        host.Host
	Pacer       *yield.Pacer // keeps clients from delaying the rest of the process; may be nil
	Version     string
	Hostname    string              // $hostname; defaults to the system's
	Resolver    Resolver            // if nil, host names from variables are not resolved
	ClusterSync ClusterSync         // nil without a cluster
	Admin       AdminHandlerFactory // if nil, api, metrics and dashboard locations return 503

	// ACMEChallengeResponse returns the response to an open HTTP-01 challenge, or nil for any other token.
	ACMEChallengeResponse func(token []byte) []byte

	// LastFaultAt returns when this node last gave up its traffic for a fault, or could not accept. It is nil without a cluster.
	LastFaultAt func() time.Time

	// ReadFile reads the certificates, keys, passwords and lists named in a configuration; the default is config.ReadFile.
	// It is not used for file names computed during a handshake, because clients influence those.
	ReadFile func(name string) ([]byte, error)
	// CertFileVersion detects changes to certificate files; the default is tlsconfig.StatFileVersion.
	CertFileVersion func(name string) (string, error)
	// LookupHost, if set, replaces the system resolver for the host names in a configuration.
	LookupHost func(host string, at config.Pos) ([]netip.Addr, error)
	// Offline is for Compile on a machine that will not serve the configuration. The compiler then assumes IPv6 support instead
	// of opening a socket, and continues after errors where it can.
	Offline bool
	// Bind, RemoveSocket and BlockNewConns, if set, replace the socket operations of the same purpose in listen.Config,
	// so that a privileged process can perform them.
	Bind          func(*listen.AddressSpec) (*os.File, error)
	RemoveSocket  func(path string) error
	BlockNewConns func(socket *os.File, to netip.Addr) error
}

// AdminHandlerFactory creates the handlers for the api, metrics and dashboard locations.
type AdminHandlerFactory interface {
	// API serves the api directive; paths begin with base.
	API(base string, write bool) http.Handler
	// Metrics serves the metrics directive.
	Metrics() http.Handler
	// Dashboard serves the dashboard directive; api is the API path that the page queries.
	Dashboard(api string) http.Handler
}

// ClusterSync is how the balancer publishes state to the cluster and queries other nodes.
type ClusterSync interface {
	// Report publishes this node's health report for a peer. It is called when the report changes, when requests to the
	// peer fail, and when another node requests it. It must not block.
	Report(r health.PeerReport)
	// PublishSessions sends other nodes up to sticky.UpdateBatchSize sticky sessions that this node has learned in a
	// zone, ordered by last use. It must not block or retain list.
	PublishSessions(zone string, list []sticky.Session)
	// PublishCounts publishes the requests that this node has accepted under a cluster-wide rate limit, and returns how
	// long to wait before the next batch. It must not block or retain list.
	PublishCounts(name string, list []zone.KeyRequestCount) (batchDelay time.Duration)
	// QuerySession looks up a sticky session that this node lacks on the nodes that may have it. It returns when one
	// has it, all have responded, or ctx is done.
	QuerySession(ctx context.Context, zone string, key sticky.SessionKey) (sticky.Session, bool)
	// QueryKey asks other nodes for a sticky cookie encryption key that this node lacks, and passes their keys to
	// SetStickyKeys before it returns. It reports whether they confirm that no such key exists. It returns at the
	// latest when ctx is done.
	QueryKey(ctx context.Context, id uint16) (notFound bool)
	// ShareStaple obtains an OCSP response from the nodes responsible for querying the responder; see
	// tlsconfig.ClusterOCSPFetchFunc.
	ShareStaple(ctx context.Context, id tlsconfig.StapleID, fetch func() error, install func(response []byte) error) error
}

// SessionReplicator is an optional interface of a ClusterSync.
type SessionReplicator interface {
	// ReplicateSession sends other nodes a session that a response is about to create. It returns when one of them has stored it, or
	// after a short time.
	ReplicateSession(zone string, session sticky.Session)
}

// Resolver resolves host names that are known only at request time, using the name servers of a `resolver` directive.
// It must be safe for concurrent use. Returned slices are read-only.
type Resolver interface {
	// CachedAddrs returns a host's addresses if they are available without a DNS query.
	CachedAddrs(host string, conf *config.Resolver) ([]netip.Addr, bool)
	// Lookup returns at least one address of a host, in a deterministic order. An error's text is what nginx logs in
	// parentheses, such as "3: Host not found"; a wrapped error, if any, has the details. If ctx is canceled, Lookup
	// returns its cause.
	Lookup(ctx context.Context, host string, conf *config.Resolver) ([]netip.Addr, error)
	// LookupRest returns the newest addresses of a host, or nil. It waits a while for a family that Lookup has not waited for, or until
	// done is closed.
	LookupRest(done <-chan struct{}, host string, conf *config.Resolver) []netip.Addr
	// RecheckHost reports that an address of a host cannot be reached. It must not block.
	RecheckHost(host string, conf *config.Resolver, addr netip.Addr)
}
