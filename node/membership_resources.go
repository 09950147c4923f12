package node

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
	"github.com/weir-lb/weir/node/link"
)

// clusterResources holds what Raft and gossip depend on: the node's identity, its data directory, and whatever must be
// opened before privileges are dropped.
type clusterResources struct {
	dir      string // data directory; if empty, nothing is persisted
	identity *link.Identity
	conf     *config.Cluster // nil on a standalone node, as are the fields below
	secret   *link.Secret
	listener net.Listener // for the node-to-node link
}

// openResources opens the resources that cfg names, for a process that will run as a.
func openResources(cfg *config.Config, a *account) (*clusterResources, error) {
	r := &clusterResources{dir: cfg.Data, conf: cfg.Cluster}
	var err error
	if r.dir == "" {
		r.identity = link.NewIdentity()
		return r, nil
	}
	if err := a.retryAsUser(func() error { return durable.MkdirAll(r.dir, 0o700) }); err != nil {
		return nil, fmt.Errorf("mkdir() %q failed (%w)", r.dir, errno.Of(err))
	}
	if r.conf != nil {
		if r.secret, err = readSecret(r.conf); err != nil {
			return nil, err
		}
	}
	err = a.retryAsUser(func() (err error) {
		r.identity, err = link.OpenIdentity(r.dir, a.owner())
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := r.listen(); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

// listen opens the node-to-node TCP port.
func (r *clusterResources) listen() (err error) {
	if r.conf == nil {
		return nil
	}
	addr := config.PeerAddr(r.conf.Listen)
	if r.listener, err = net.Listen("tcp", addr.String()); err != nil {
		return fmt.Errorf("bind() to %s of the cluster failed (%w)", addr, errno.Of(err))
	}
	return nil
}

// reopen reacquires the resources after close, without the initial privileges.
func (r *clusterResources) reopen() error {
	if r.dir == "" {
		return nil
	}
	if err := r.identity.Reopen(r.dir); err != nil {
		return err
	}
	if err := r.listen(); err != nil {
		return errors.Join(err, r.close())
	}
	return nil
}

// readSecret reads the cluster secret. It rejects a world-accessible file.
func readSecret(conf *config.Cluster) (*link.Secret, error) {
	info, err := os.Stat(conf.Secret)
	if err == nil && info.Mode().Perm()&0o007 != 0 {
		return nil, conf.Pos.Errorf(`everybody may read or write the cluster secret %q, which only its owner should`, conf.Secret)
	}
	s, err := link.ReadSecret(conf.Secret)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, conf.Pos.Errorf("cluster secret: %v; \"weir keygen FILE\" makes one, and all nodes need the same", err)
	}
	if err != nil {
		return nil, conf.Pos.Errorf("cluster secret: %v", err)
	}
	return s, nil
}

// allowFunc returns the address filter for the cluster ports, or nil to allow all.
func (r *clusterResources) allowFunc() func(netip.Addr) bool {
	if len(r.conf.Allow) == 0 {
		return nil
	}
	return r.conf.Allows
}

// checkResources checks what openResources needs, without side effects.
func checkResources(cfg *config.Config) error {
	if cfg.Cluster == nil {
		return nil
	}
	_, err := readSecret(cfg.Cluster)
	return err
}

// chownDataDir gives the data directory to the account before privileges are dropped.
func (r *clusterResources) chownDataDir(a *account) error {
	if r.dir == "" {
		return nil
	}
	return a.chownAll(r.dir)
}

// close releases the data directory and the port.
func (r *clusterResources) close() error {
	if r.listener != nil {
		_ = r.listener.Close() // the link may have closed it
	}
	return r.identity.Close()
}
