package privsep

import (
	"net/netip"
	"os"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/listen"
)

// The privileged process never reads the shared (cluster-wide) configuration. For that configuration it only opens logs
// for appending and binds ports below 1024, and only those that the shared_config block in the root-owned local file
// allows.

// firstUnprivilegedPort is the lowest port that the serving process can bind by itself.
const firstUnprivilegedPort = 1024

// openSharedConfigLog asks the privileged process to open a log that the shared configuration names. It returns localErr if
// the node has no shared_config block.
func (c *Client) openSharedConfigLog(localErr error, name string) (*os.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := len(c.loadedConfigs) - 1; i >= 0 && len(name) <= maxPathLen; i-- {
		if l := c.loadedConfigs[i]; l.resources.sharedConfig != nil {
			_, f, err := c.roundTrip(privRequest{Op: opOpenSharedConfigLog, Load: l.configNumber, Item: uint32(len(name))}, name, nil)
			return f, err
		}
	}
	return nil, localErr
}

// sharedConfigBindRequest returns the request to bind a port of the shared configuration, if the local shared_config block
// allows that port.
func (inv *privilegedResources) sharedConfigBindRequest(s *listen.AddressSpec) (req privRequest, allowed bool) {
	req = bindRequest(uint32(s.Addr.Port()), s)
	req.Op = opBindSharedConfigTCP
	if s.UDP {
		req.Op = opBindSharedConfigUDP
	}
	return req, s.UnixPath == "" && inv.allowsSharedConfigPort(req.Item)
}

func (inv *privilegedResources) allowsSharedConfigPort(port uint32) bool {
	if port >= firstUnprivilegedPort {
		return false
	}
	return inv.allowsAnyPort || (inv.sharedConfig != nil && inv.sharedConfig.AllowsPort(uint16(port)))
}

func (s *privilegedServer) openSharedConfigLog(inv *privilegedResources, path string) (*os.File, error) {
	if inv.sharedConfig == nil || !inv.sharedConfig.AllowsLogFile(path) {
		return nil, syscall.EACCES
	}
	return s.openFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE)
}

func bindSharedConfigPort(inv *privilegedResources, req *privRequest) (*os.File, error) {
	if !inv.allowsSharedConfigPort(req.Item) {
		return nil, syscall.EACCES
	}
	addr := netip.AddrPortFrom(netip.AddrFrom16(req.Address).Unmap(), uint16(req.Item))
	return listen.Bind(req.listenSpec(&config.Listen{Addr: addr, UDP: req.Op == opBindSharedConfigUDP}))
}

// createSharedConfigDirs creates the directories that the shared_config block allows, owned by the worker user. An
// existing "write" directory keeps its owner. Errors are ignored: the serving process reports a missing directory.
func (s *privilegedServer) createSharedConfigDirs(shared *config.SharedConfig) {
	if shared == nil {
		return
	}
	for _, path := range shared.TempDirs {
		_ = s.account.ensureWorkerOwnedDir(path)
	}
	for _, path := range shared.Write {
		if !pathExists(path) {
			_ = s.account.ensureWorkerOwnedDir(path)
		}
	}
}
