package node

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/durable"
	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/node/link"
)

// resources is what agreement and gossip stand on: who the node is, where it keeps
// what must outlive it, and what takes the rights of the start.
type resources struct {
	dir      string // empty: nothing outlives the process
	identity *link.Identity
	conf     *config.Cluster // nil: the node is alone, and the rest is not set
	secret   *link.Secret
	listener net.Listener // of the link
}

// openResources opens all that cfg says of it, for a process that turns into a.
func openResources(cfg *config.Config, a *account) (*resources, error) {
	r := &resources{dir: cfg.Data, conf: cfg.Cluster}
	var err error
	if r.dir == "" {
		r.identity = link.NewIdentity()
		return r, nil
	}
	if err := a.retry(func() error { return durable.MakeFolder(r.dir, 0o700) }); err != nil {
		return nil, fmt.Errorf("mkdir() %q failed (%w)", r.dir, errno.Of(err))
	}
	if r.conf != nil {
		if r.secret, err = readSecret(r.conf); err != nil {
			return nil, err
		}
	}
	err = a.retry(func() (err error) {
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

// listen opens the port of the cluster.
func (r *resources) listen() (err error) {
	if r.conf == nil {
		return nil
	}
	addr := config.PeerAddr(r.conf.Listen)
	if r.listener, err = net.Listen("tcp", addr.String()); err != nil {
		return fmt.Errorf("bind() to %s of the cluster failed (%w)", addr, errno.Of(err))
	}
	return nil
}

// reopen takes them again after close, without the rights of the start.
func (r *resources) reopen() error {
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

// readSecret reads the secret of a cluster. One that others can read is no
// secret.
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

// allow tells who may speak to the ports of the cluster; nil: everybody may.
func (r *resources) allow() func(netip.Addr) bool {
	if len(r.conf.Allow) == 0 {
		return nil
	}
	return r.conf.Allows
}

// checkResources tests what openResources would need, and changes nothing.
func checkResources(cfg *config.Config) error {
	if cfg.Cluster == nil {
		return nil
	}
	_, err := readSecret(cfg.Cluster)
	return err
}

// own gives the account what it writes after the rights of the start are gone.
func (r *resources) own(a *account) error {
	if r.dir == "" {
		return nil
	}
	return a.ownAll(r.dir)
}

// close gives up the folder, and the port if no link has taken it.
func (r *resources) close() error {
	if r.listener != nil {
		_ = r.listener.Close() // the link may have closed it
	}
	return r.identity.Close()
}
