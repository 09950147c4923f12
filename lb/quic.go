package lb

import (
	"crypto/sha256"
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/quicserver"
	"github.com/weir-lb/weir/lb/site"
)

// addQUICServer prepares a server for HTTP/3 on one of its addresses. As in nginx, QUIC transport settings come from
// the address's default server, because they are needed before SNI selects a server.
func (c *compiler) addQUICServer(a *site.Address, s *site.Server) error {
	if !s.Conf.ListensOnTCP() {
		c.g.listenSpecs[a.ListenIndex].BindFailureIsNonFatal = false
	}
	settings, known := c.g.quicSettings[a]
	if !known {
		conf := a.DefaultServer.Conf
		h := &conf.HTTP3
		settings = quicserver.Settings{
			MaxStreams: h.MaxStreams, StreamBufferSize: h.StreamBufferSize, AlwaysSendRetry: h.Retry, GSO: !h.GSOOff,
			HandshakeTimeout: conf.ClientHeaderTimeout, KeepaliveTimeout: conf.KeepaliveTimeout,
		}
		if h.HostKeyFile != "" {
			key, err := c.certFiles.Read(h.HostKeyFile)
			if err != nil {
				return h.HostKeyPos.Errorf("open() %q failed (%s)", h.HostKeyFile, errno.Text(err))
			}
			if len(key) == 0 {
				return h.HostKeyPos.Errorf("%q zero key size", h.HostKeyFile)
			}
			settings.HostKey = sha256.Sum256(key)
		}
	}
	// Enable 0-RTT if any server on the address enables it; the TLS handshake still rejects it for the other servers.
	settings.EarlyData = settings.EarlyData || s.Conf.HTTP3.EarlyData
	if c.g.quicSettings == nil {
		c.g.quicSettings = map[*site.Address]quicserver.Settings{}
	}
	c.g.quicSettings[a] = settings
	return nil
}

// quicSettings returns the active configuration's QUIC settings for a local address. It implements
// quicserver.Options.Settings.
func (b *Balancer) quicSettings(socket *listen.Socket, local netip.AddrPort) quicserver.Settings {
	g := b.currentGen.Load()
	settings, listens := g.quicSettings[g.FindAddress(socket, net.UDPAddrFromAddrPort(local))]
	if listens && g.conf.Cluster.IsExclusiveIP(local.Addr()) {
		settings.VirtualIP = local.Addr()
	}
	return settings
}

// bindSocket implements listen.Config.Bind. It reuses a UDP socket that an earlier reload has removed but that still has
// QUIC connections.
func (b *Balancer) bindSocket(spec *listen.AddressSpec) (*os.File, error) {
	if spec.UDP {
		if file, err := b.quicServer.DupBoundSocket(spec.Addr); file != nil || err != nil {
			return file, err
		}
	}
	if b.options.Bind != nil {
		return b.options.Bind(spec)
	}
	return listen.Bind(spec)
}

// serveUDP starts serving a UDP socket, for QUIC or for a stream server. It implements listen.Config.ServeUDP.
func (b *Balancer) serveUDP(file *os.File, s *listen.Socket, spec *listen.AddressSpec) (listen.DatagramServer, error) {
	if spec.QUIC {
		return b.quicServer.Serve(file, s, &spec.Options)
	}
	if err := b.quicServer.CloseConnsOnSocket(file); err != nil {
		return nil, err
	}
	return b.streamServer.ServeUDP(file, s)
}

// logSocketError implements listen.Config.ReportError.
func (b *Balancer) logSocketError(err error) {
	if !errors.As(err, new(*listen.UnboundError)) {
		b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
		return
	}
	until := "a reload can bind the UDP port"
	if errors.Is(err, syscall.EADDRINUSE) {
		until = "the port is free"
	}
	b.options.Log.Logf(errorlog.Warn, 0, "%v for HTTP/3; clients will use TCP until %s", err, until)
}
