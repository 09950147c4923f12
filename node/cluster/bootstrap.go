package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
)

// A cluster is bootstrapped once. A node that may bootstrap alone would start a second cluster whenever it loses its data
// directory, so:
//
//   - "weir cluster init" writes a cluster block that only joins. BootstrapFile permits the one bootstrap.
//   - A node whose block does permit it ("expect 1", or no "join") lists the other members in a file outside the data directory.
//   - If that file is lost too, a node with a shared configuration first gives the members time to contact it.

// BootstrapFile is the name of a file in the data directory that makes the node bootstrap a cluster, whatever its "expect".
// The node deletes it once the cluster has formed.
const BootstrapFile = "bootstrap"

// membersFile returns the path of the file that lists the gossip addresses of the other members. It is beside the data
// directory, because the service may not write to the directory of its configuration.
func membersFile(dataDir string) string { return filepath.Clean(dataDir) + ".members" }

// memberContactDelay is how long a node without "join" waits to be contacted before it bootstraps. A member greets a
// missing node every second.
const memberContactDelay = 5 * time.Second

// bootstrapInfo holds what decides, besides the cluster block, whether a node without data may bootstrap a cluster.
type bootstrapInfo struct {
	hasBootstrapFile bool
	wasMember        bool      // the members file exists, but the data directory has no cluster state
	notBefore        time.Time // see memberContactDelay
	membersFileErr   error     // why the members file could not be updated
}

// prepareBootstrap reads BootstrapFile, and reads or updates the members file. It adjusts r.ClusterConfig to them.
func (r *StartupResources) prepareBootstrap() {
	conf := r.ClusterConfig
	if _, err := r.host.Lstat(filepath.Join(r.DataDir, BootstrapFile)); err == nil {
		conf.Expect = 1
		r.bootstrap.hasBootstrapFile = true
		return
	}
	if conf.Expect != 1 {
		return
	}
	if s, _, err := consensus.ReadLastGoodStateOn(r.host, r.DataDir); err == nil && s.Cluster().ID != "" {
		r.bootstrap.membersFileErr = writeMembersFile(r.host, membersFile(r.DataDir), otherGossipAddrs(s, state.NodeID(r.Identity.ID)))
		return
	}
	if r.hasSharedConfig && len(conf.Join) == 0 {
		r.bootstrap.notBefore = time.Now().Add(memberContactDelay)
	}
	text, err := r.host.ReadFile(membersFile(r.DataDir))
	r.bootstrap.wasMember = err == nil
	conf.Join = append(parseMembersFile(text), conf.Join...)
}

// writeMembersFile lists addrs in a members file, or removes the file if there are none.
func writeMembersFile(h host.Host, path string, addrs map[string]string) error {
	if len(addrs) == 0 {
		if _, err := h.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return h.Remove(path)
	}
	text := "# The other nodes of this weir's cluster. While this file exists, the node does not start a new cluster.\n"
	for _, addr := range addrs {
		text += addr + "\n"
	}
	return durable.WriteFile(h, path, []byte(text), 0o644)
}

// parseMembersFile returns the addresses in a members file. It ignores other lines.
func parseMembersFile(text []byte) (list []config.JoinAddress) {
	for line := range strings.Lines(string(text)) {
		if at, err := netip.ParseAddrPort(strings.TrimSpace(line)); err == nil {
			list = append(list, config.JoinAddress{Host: at.Addr().String(), Port: at.Port()})
		}
	}
	return list
}

// warnIfMembersFileFailed logs that the node is not protected from starting a second cluster.
func (c *Cluster) warnIfMembersFileFailed() {
	if err := c.startupResources.bootstrap.membersFileErr; err != nil && !c.isOrchestrated() {
		c.log.Logf(errorlog.Warn, 0, `cluster: cannot update %q (%v), so this node may start a second cluster if it loses its data; `+
			`list the other nodes in "join" and remove "expect 1"`, membersFile(c.DataDir()), errno.Of(err))
	}
}

// bootstrapBlocker returns why this node must not bootstrap a cluster alone, or "". It implements
// consensus.Options.BootstrapBlocker.
func (c *Cluster) bootstrapBlocker() string {
	info := &c.startupResources.bootstrap
	switch {
	case c.isOrchestrated():
		return c.replica.BootstrapBlocker()
	case info.wasMember:
		return fmt.Sprintf(`this node was a member of a cluster and has lost its data; to rejoin, run "weir cluster remove %s" `+
			`on another node; to start a new cluster instead, delete %q and restart weir`, c.Config().Node, membersFile(c.DataDir()))
	case len(c.Config().Join) > 0 && !c.joinAddrsComplete.Load():
		return `cannot resolve the "join" addresses, at which a cluster may exist`
	case time.Now().Before(info.notBefore):
		return "waiting to be contacted by the nodes of an existing cluster"
	}
	return ""
}

// removeBootstrapFile revokes the permission to bootstrap once the cluster has formed.
func (c *Cluster) removeBootstrapFile(s *state.State) {
	info := &c.startupResources.bootstrap
	if !info.hasBootstrapFile || s.Cluster().ID == "" {
		return
	}
	info.hasBootstrapFile = false
	if err := c.startupResources.host.Remove(filepath.Join(c.DataDir(), BootstrapFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Logf(errorlog.Warn, 0, "cluster: %v", err)
	}
}
