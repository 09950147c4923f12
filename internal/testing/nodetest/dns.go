package nodetest

import (
	"fmt"

	"github.com/weir-lb/weir/discovery/dnstest"
)

// recordTTL is in seconds.
const recordTTL = 5

func (n *Node) startNameServer() {
	c := n.cluster
	n.NameServer = NameServer + ":53"
	udp, err := n.Shell.ListenPacket("udp", n.NameServer)
	c.Must(err)
	tcp, err := n.Shell.Listen("tcp", n.NameServer)
	c.Must(err)
	n.DNS = dnstest.Serve(c.T, udp, tcp)
	for _, change := range c.dnsChanges {
		change(n.DNS)
	}
}

// ChangeDNS changes the views of all nodes, including those that are added later.
func (c *Cluster) ChangeDNS(change func(view *dnstest.Server)) {
	c.dnsChanges = append(c.dnsChanges, change)
	for _, n := range c.Nodes {
		change(n.DNS)
	}
}

// SetSRV points the SRV records of a name at backends, for all nodes.
func (c *Cluster) SetSRV(name string, targets ...*Backend) {
	c.ChangeDNS(func(view *dnstest.Server) { view.On(name, "SRV", srvResponse(name, targets)) })
}

// SetSRV is like Cluster.SetSRV, for this node only.
func (n *Node) SetSRV(name string, targets ...*Backend) {
	n.DNS.On(name, "SRV", srvResponse(name, targets))
}

func srvResponse(name string, targets []*Backend) (response dnstest.Response) {
	for _, b := range targets {
		response.Records = append(response.Records, fmt.Sprintf("%s. %d IN SRV 0 1 %d %s.", name, recordTTL, b.port, b.HostName()))
	}
	return response
}
