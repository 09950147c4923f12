package traffic

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
)

// discovered says how the nodes of a hostRollSite find the servers of its upstreams.
type discovered struct {
	mainConf, resolver string
	pages, chat        string // the server lines
}

func (s *hostRollSite) startBIND() discovered {
	zone := "$TTL 5\n@ SOA ns hostmaster 1 60 60 60 5\n@ NS ns\nns A " + s.registry.Addr.String() + "\n"
	for _, m := range s.machines {
		zone += fmt.Sprintf("%s A %s\n%[1]s AAAA %[3]s\n", m.name, m.Addr, m.ipv6)
		for _, port := range appPorts {
			zone += fmt.Sprintf("_http._tcp SRV 0 1 %s %s\n", port, m.name)
		}
	}
	dir := filepath.Join(s.Dir, "bind")
	harness.WriteTree(s.T, dir, map[string]string{
		"shop.zone": zone,
		"named.conf": fmt.Sprintf(`options { directory %q; pid-file none; session-keyfile none; recursion no; dnssec-validation no; };
			controls { };
			zone "shop.test" { type primary; file "shop.zone"; };`, dir),
	})
	s.start(s.registry, "named", program.Require(s.T, "named"), "-g", "-c", filepath.Join(dir, "named.conf"))
	const line = "server shop.test service=http resolve;"
	return discovered{resolver: s.registry.Addr.String(), pages: line, chat: line}
}

// startConsul gives the pages Consul's DNS, and Socket.IO its catalog. An instance has the name of its node, for which Consul has both
// addresses.
func (s *hostRollSite) startConsul() discovered {
	addr := s.registry.Addr.String()
	s.start(s.registry, "consul", program.RequireFromConda(s.T, "consul"),
		"agent", "-dev", "-bind", addr, "-client", addr, "-hcl", "disable_update_check = true")
	client := http.Client{Transport: s.Transport(), Timeout: harness.Timeout}
	defer client.CloseIdleConnections()
	for _, m := range s.machines {
		for _, port := range appPorts {
			entry := fmt.Sprintf(`{"Node": %q, "Address": "%s", "TaggedAddresses": {"lan_ipv4": "%[2]s", "lan_ipv6": %q},
				"Service": {"ID": "web-%s", "Service": "web", "Address": "%[1]s.node.consul", "Port": %[4]s}}`, m.name, m.Addr, m.ipv6, port)
			s.Await("the registration in Consul", func() error { return put(&client, "http://"+addr+":8500/v1/catalog/register", entry) })
		}
	}
	return discovered{
		mainConf: "discovery consul { address http://" + addr + ":8500; }",
		resolver: addr + ":8600",
		pages:    "server service.consul service=web resolve;",
		chat:     "server web discovery=consul;",
	}
}

func put(client *http.Client, url, body string) error {
	request, err := http.NewRequest(http.MethodPut, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}
