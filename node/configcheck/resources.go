package configcheck

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/configblocks"
	"github.com/weir-lb/weir/internal/suggest"
	"github.com/weir-lb/weir/node/internal/devpath"
)

// listResources records the ports, logs, stored certificates and secrets that cfg needs.
func (c *checker) listResources(cfg *config.Config) {
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, s := range h.Servers {
			for i := range s.Listens {
				c.listListen(&s.Listens[i])
			}
			for _, name := range s.TLS.Certificates {
				id, isManaged := config.ManagedCertificateID(name.Value)
				isOrdered := slices.ContainsFunc(cfg.ACMECertificates, func(order *config.ACMECertificate) bool { return order.ID == id })
				if isManaged && !isOrdered && !strings.Contains(id, "$") {
					c.addUnchecked(KindCertificate, id, name.Pos)
				}
			}
		}
	}
	for _, s := range configblocks.AllSettings(cfg) {
		for _, l := range s.AccessLogs {
			c.listLog(l.Path.Value, l.Syslog, l.Pos)
		}
		for _, l := range s.ErrorLogs {
			c.listLog(l.Path, l.Syslog, l.Pos)
		}
	}
	for _, f := range cfg.Files {
		lowerText := bytes.ToLower(f.Text)
		for name := range config.StoredSecretReferences(f.Text) {
			if c.isNew(config.StoredSecretPrefix + name) {
				before, _, _ := bytes.Cut(lowerText, []byte(config.StoredSecretPrefix+name))
				c.addUnchecked(KindSecret, name, config.Pos{File: f.Name, Line: 1 + bytes.Count(before, []byte("\n"))})
			}
		}
	}
}

// listListen records an address that must be free, or reports that the cluster has it.
func (c *checker) listListen(l *config.Listen) {
	gossip := c.own.Cluster.Listen
	port := cmp.Or(gossip.Port(), config.DefaultClusterPort)
	addr := l.Addr.Addr()
	coversNode := addr == gossip.Addr() || (addr.IsUnspecified() && addr.Is6() == gossip.Addr().Is6())
	if addr.IsValid() && coversNode && (l.Port == port || (l.Port == port+1 && !l.UDP)) {
		c.addError(l.Pos.Errorf("port %d is used by the cluster", l.Port))
	}
	name := l.Text
	if addr.IsValid() {
		name = l.Addr.String()
	}
	if l.UDP {
		name += " udp"
	}
	c.addUnchecked(KindListen, name, l.Pos)
}

// listLog records a log file or the name of a syslog server. It replaces the latter, which would be resolved.
func (c *checker) listLog(path string, syslog *config.Syslog, at config.Pos) {
	isDefault := at.IsZero()
	if syslog == nil {
		if path != "" && !isDefault && !devpath.IsDevice(path) {
			c.addUnchecked(KindLog, path, at)
		}
		return
	}
	host, port, err := net.SplitHostPort(syslog.Server)
	if _, notIP := netip.ParseAddr(host); err == nil && notIP != nil && !strings.HasPrefix(syslog.Server, "unix:") {
		addrs, _ := c.lookupHost(host, at)
		syslog.Server = net.JoinHostPort(addrs[0].String(), port)
	}
}

// lookupHost records a host name, and gives each one its own address from the reserved range 240.0.0.0/4.
func (c *checker) lookupHost(host string, at config.Pos) ([]netip.Addr, error) {
	c.addUnchecked(KindHostName, host, at)
	if !c.hostAddrs[host].IsValid() {
		var addr [4]byte
		binary.BigEndian.PutUint32(addr[:], 240<<24+1+uint32(len(c.hostAddrs)))
		c.hostAddrs[host] = netip.AddrFrom4(addr)
	}
	return []netip.Addr{c.hostAddrs[host]}, nil
}

// warnOfMisspelledUpstreams warns of host names that resemble the name of an upstream. Only a node would find that they do not resolve.
func (c *checker) warnOfMisspelledUpstreams(cfg *config.Config) {
	var names []string
	serverHosts := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		names = append(names, ascii.ToLower(u.Name))
		for i := range u.Servers {
			serverHosts[u.Servers[i].Host] = true
		}
	}
	for _, u := range c.report.Unchecked {
		if u.Kind != KindHostName || strings.Contains(u.Name, ".") || serverHosts[u.Name] {
			continue
		}
		if name := suggest.Closest(u.Name, names); name != "" && name != u.Name {
			msg := fmt.Sprintf("%q is taken for a host name; did you mean the upstream %q?", u.Name, name)
			c.addWarning(&config.Error{Msg: msg, File: c.absolute(u.File), Line: u.Line})
		}
	}
}
