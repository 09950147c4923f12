package kubernetes

import (
	"net"
	"net/http"
	"strings"

	"github.com/miekg/dns"
)

// serveDNS resolves SERVICE.NAMESPACE.svc.cluster.local to the Service's ready endpoints, as for a headless one, and a name such as
// 10-77-0-5.test to that address.
func (c *Cluster) serveDNS() {
	addr := c.Control.Addr.String() + ":53"
	var conn net.PacketConn
	c.Must(c.Control.InNamespace(func() (err error) {
		conn, err = net.ListenPacket("udp", addr)
		return err
	}))
	c.T.Cleanup(func() { conn.Close() })
	l, err := c.Control.Listen("tcp", addr)
	c.Must(err)
	c.T.Cleanup(func() { l.Close() })
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(c.answer)) //nolint:errcheck // it ends with the test
	go dns.ActivateAndServe(l, nil, dns.HandlerFunc(c.answer))    //nolint:errcheck // likewise
}

func (c *Cluster) answer(w dns.ResponseWriter, query *dns.Msg) {
	resp := new(dns.Msg).SetReply(query)
	resp.RecursionAvailable = true
	q := query.Question[0]
	addrs := c.resolve(q.Name)
	if len(addrs) == 0 {
		resp.Rcode = dns.RcodeNameError
	}
	for _, addr := range addrs {
		if q.Qtype == dns.TypeA {
			resp.Answer = append(resp.Answer, &dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET, Ttl: 1}, A: net.ParseIP(addr)})
		}
	}
	_ = w.WriteMsg(resp) // the client asks again
}

func (c *Cluster) resolve(name string) (addrs []string) {
	if label, ok := strings.CutSuffix(name, ".test."); ok && net.ParseIP(strings.ReplaceAll(label, "-", ".")) != nil {
		return []string{strings.ReplaceAll(label, "-", ".")}
	}
	name, ok := strings.CutSuffix(name, ".svc.cluster.local.")
	service, namespace, _ := strings.Cut(name, ".")
	var list struct {
		Items []struct {
			Endpoints []struct {
				Addresses  []string
				Conditions struct{ Ready bool }
			}
		}
	}
	path := Path("discovery.k8s.io/v1", "EndpointSlice", namespace, "") + "?labelSelector=kubernetes.io/service-name=" + service
	if !ok || c.Call(http.MethodGet, path, nil, &list) != nil {
		return nil
	}
	for _, slice := range list.Items {
		for _, e := range slice.Endpoints {
			if e.Conditions.Ready {
				addrs = append(addrs, e.Addresses[0])
			}
		}
	}
	return addrs
}
