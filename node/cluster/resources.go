package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/transport"
)

// StartupResources holds what Raft and gossip depend on: the node's identity, its data directory, and whatever must be
// opened before privileges are dropped.
type StartupResources struct {
	DataDir          string // data directory; if empty, nothing is persisted
	Identity         *transport.Identity
	ClusterConfig    *config.Cluster // nil on a standalone node, as are the fields below; otherwise its Listen is set
	host             host.Host
	configuredSecret *transport.Secret
	linkListener     net.Listener // TCP listener of the node-to-node link
	hasSharedConfig  bool
	bootstrap        bootstrapInfo
}

// OpenStartupResources opens the data directory, node identity and cluster port that cfg names, for a process that will
// run as owner. retryAsUser must call its argument, and call it again as owner if permission is denied.
func OpenStartupResources(
	h host.Host, cfg *config.Config, owner transport.FileOwner, retryAsUser func(func() error) error, leasedAddrs LeasedAddrsFunc,
) (*StartupResources, error) {
	r := &StartupResources{DataDir: cfg.Data, ClusterConfig: cfg.Cluster, host: h, hasSharedConfig: cfg.Shared != nil}
	var err error
	if r.DataDir == "" {
		r.Identity = transport.NewIdentity()
		return r, nil
	}
	if err := retryAsUser(func() error { return durable.MkdirAll(h, r.DataDir, 0o700) }); err != nil {
		return nil, fmt.Errorf("mkdir() %q failed (%w)", r.DataDir, errno.Of(err))
	}
	if cfg.Cluster != nil {
		conf := *cfg.Cluster
		r.ClusterConfig = &conf
		r.configuredSecret, err = readSecret(&conf)
		if err != nil {
			return nil, cfg.RedactError(err)
		}
		conf.Listen, err = ListenAddr(h, &conf, leasedAddrs)
		if err != nil {
			return nil, err
		}
	}
	err = retryAsUser(func() (err error) {
		r.Identity, err = transport.OpenIdentity(h, r.DataDir, owner, cfg.Cluster == nil)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := r.listen(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if cfg.Cluster != nil {
		r.prepareBootstrap()
	}
	return r, nil
}

// listen opens the node-to-node TCP port.
func (r *StartupResources) listen() (err error) {
	if r.ClusterConfig == nil {
		return nil
	}
	addr := config.NodeTCPAddr(r.ClusterConfig.Listen)
	r.linkListener, err = r.host.Listen("tcp", addr.String())
	if err != nil {
		return fmt.Errorf("bind() to cluster port %s failed (%w)", addr, errno.Of(err))
	}
	return nil
}

// Reopen locks the data directory and opens the node-to-node port again after Close, without the privileges that the
// process started with.
func (r *StartupResources) Reopen() error {
	if r.DataDir == "" {
		return nil
	}
	if err := r.Identity.Reopen(r.DataDir); err != nil {
		return err
	}
	if err := r.listen(); err != nil {
		return errors.Join(err, r.Close())
	}
	return nil
}

// readSecret reads the cluster secret. It rejects a world-accessible file.
func readSecret(conf *config.Cluster) (*transport.Secret, error) {
	info, err := os.Stat(conf.Secret)
	if err == nil && info.Mode().Perm()&0o007 != 0 {
		return nil, conf.Pos.Errorf(`cluster secret file %q is accessible to all users; restrict it with "chmod 600"`, conf.Secret)
	}
	s, err := transport.ReadSecret(conf.Secret)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, conf.Pos.Errorf(`cluster secret: %v; create it with "weir keygen FILE" and copy it to all nodes`, err)
	}
	if err != nil {
		return nil, conf.Pos.Errorf("cannot load the cluster secret: %v", err)
	}
	return s, nil
}

// addrFilter returns the address filter for the cluster ports, or nil to allow all.
func (r *StartupResources) addrFilter() func(netip.Addr) bool {
	if len(r.ClusterConfig.Allow) == 0 {
		return nil
	}
	return r.ClusterConfig.Allows
}

// CheckStartupResources checks what OpenStartupResources needs, without side effects.
func CheckStartupResources(cfg *config.Config) error {
	if cfg.Cluster == nil {
		return nil
	}
	_, err := readSecret(cfg.Cluster)
	return cfg.RedactError(err)
}

// Close releases the data directory and the port.
func (r *StartupResources) Close() error {
	if r.linkListener != nil {
		_ = r.linkListener.Close() // ignore the error: the link may have closed the listener already
	}
	return r.Identity.Close()
}
