package matrix

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/node/feature/identity"
)

const pebbleIssuer = "acme_issuer pebble { uri https://SERVICES:14000/dir; ssl_verify off; challenge http; accept_terms_of_service; }"

func certificateOperations() []*operation {
	const acme = "ACME manager"
	return []*operation{
		{name: "cert-order", covers: []string{acme}, prepare: prepareOrder, permanent: true, needsProcesses: true},
		{
			name:           "cert-renew",
			covers:         []string{"POST /certificates/{name}/renew", acme},
			prepare:        prepareRenewal,
			permanent:      true,
			needsProcesses: true,
		},
		{
			name:           "cert-revoke",
			covers:         []string{"POST /certificates/{name}/revoke", acme},
			prepare:        prepareRevocation,
			permanent:      true,
			needsProcesses: true,
		},
		{name: "cert-dns-hook", covers: []string{acme}, prepare: prepareHookOrder, permanent: true, needsProcesses: true},
		{name: "cert-local", covers: []string{acme}, prepare: prepareLocalCertificate, permanent: true},
		{
			name:           "cert-on-demand",
			covers:         []string{acme},
			prepare:        prepareOnDemandOrder,
			permanent:      true,
			needsProcesses: true,
		},
		{
			name:           "cert-on-demand-renew",
			covers:         []string{"on-demand renewal", acme},
			prepare:        prepareOnDemandRenewal,
			permanent:      true,
			needsProcesses: true,
		},
		{name: "cert-to-acme", covers: []string{"previous certificates"}, prepare: prepareSwitchToACME, permanent: true},
		{name: "cert-replace", covers: []string{"PUT /certificates/{name}", "certificate installation"}, prepare: prepareReplacement},
		{name: "cert-remove", covers: []string{"DELETE /certificates/{name}"}, prepare: prepareCertificateRemoval},
		{
			name:      "identity-rotate",
			covers:    []string{"POST /cluster/identity/rotate", "cluster identity"},
			prepare:   prepareIdentityRotation,
			permanent: true,
		},
	}
}

func tlsServer(name, certificate string) string {
	return fmt.Sprintf("server { listen 443 ssl; server_name %s; ssl_certificate %s; }", name, certificate)
}

// withACME returns the change of the site that needs a certificate from the CA.
func (c *cluster) withACME(name string) func(*site) {
	c.startCA()
	return func(s *site) { s.blocks = append(s.blocks, pebbleIssuer, tlsServer(name, "auto")) }
}

// issuedBy returns the observe function for whether a name has a certificate from a CA.
func issuedBy(ca, name string) func(*node) string {
	return func(n *node) string {
		if leaf, err := n.certificate(name); err != nil || !strings.HasPrefix(leaf.Issuer.CommonName, ca) {
			return "not issued"
		}
		return "issued"
	}
}

// issuedByCA is issuedBy for the ACME CA.
func issuedByCA(name string) func(*node) string { return issuedBy("Pebble", name) }

// certificateChange returns the change that replaces the certificate that a name has now or soon.
func certificateChange(c *cluster, name string, run func(*node) result) change {
	var first string
	c.await("a certificate for "+name, func() error {
		leaf, err := c.nodes[0].certificate(name)
		if err == nil {
			first = leaf.SerialNumber.String()
		}
		return err
	})
	observe := func(n *node) string {
		leaf, err := n.certificate(name)
		switch {
		case err != nil:
			return err.Error()
		case leaf.SerialNumber.String() == first:
			return "the first certificate"
		}
		return "a new certificate"
	}
	return change{run: run, observe: observe, before: "the first certificate", after: "a new certificate"}
}

func prepareOrder(c *cluster, _ *node) change {
	const name = "www.shop.test"
	file, _ := c.writeSite(c.withACME(name))
	return change{run: skippingImpaired("config", "apply", file, "--now"), observe: issuedByCA(name), before: "not issued", after: "issued"}
}

func prepareRenewal(c *cluster, _ *node) change { return prepareReissue(c, "renew") }

func prepareRevocation(c *cluster, _ *node) change { return prepareReissue(c, "revoke") }

func prepareReissue(c *cluster, subcommand string) change {
	const name = "www.shop.test"
	c.mustApply(c.withACME(name))
	c.await("the first order", func() error {
		if got := issuedByCA(name)(c.nodes[0]); got != "issued" {
			return errors.New(got)
		}
		return nil
	})
	return certificateChange(c, name, command("cert", subcommand, name))
}

func prepareHookOrder(c *cluster, _ *node) change {
	c.startCA()
	hook := harness.NewDNSHook(c.t)
	c.services.hook.Store(hook)
	for _, n := range c.nodes {
		n.mainConf += "acme_dns_hook provider " + hook.Program + ";\n"
		n.writeConf()
		c.mustRun(n, "-s", "reload")
	}
	file, _ := c.writeSite(func(s *site) {
		s.blocks = append(s.blocks, strings.Replace(pebbleIssuer, "challenge http", "dns_hook provider", 1), tlsServer("hosted.test *.hosted.test", "auto"))
	})
	return change{run: skippingImpaired("config", "apply", file, "--now"), observe: issuedByCA("any.hosted.test"), before: "not issued", after: "issued"}
}

func prepareLocalCertificate(c *cluster, _ *node) change {
	const name = "app.internal"
	file, _ := c.writeSite(func(s *site) { s.blocks = append(s.blocks, tlsServer(name, "auto")) })
	run := skippingImpaired("config", "apply", file, "--now")
	return change{run: run, observe: issuedBy("weir local CA", name), before: "not issued", after: "issued"}
}

const (
	customerName   = "customer.shop.test"
	onDemandServer = "server { listen 443 ssl; server_name ~^customer; acme_on_demand zone=flags; }"
)

// prepareOnDemandOrder approves a name, whose certificate the observing handshakes then order.
func prepareOnDemandOrder(c *cluster, _ *node) change {
	c.startCA()
	c.mustApply(func(s *site) { s.blocks = append(s.blocks, pebbleIssuer, onDemandServer) })
	return change{
		run:      command("keyval", "set", "flags", customerName, "1"),
		observe:  issuedByCA(customerName),
		before:   "not issued",
		after:    "issued",
		problems: []string{"certificate_on_demand"},
	}
}

// prepareOnDemandRenewal changes the CA's URL, upon which the use of a certificate makes a node request its renewal.
func prepareOnDemandRenewal(c *cluster, via *node) change {
	if r := prepareOnDemandOrder(c, via).run(via); r.exitCode != 0 {
		c.t.Fatal(r.output)
	}
	file, _ := c.writeSite(func(s *site) { s.blocks[len(s.blocks)-2] = strings.Replace(pebbleIssuer, "/dir", "/dir?other", 1) })
	renewal := certificateChange(c, customerName, skippingImpaired("config", "apply", file, "--now"))
	renewal.problems = []string{"certificate_on_demand"}
	return renewal
}

// prepareSwitchToACME replaces certificate files with a CA that is down, so that their certificate must stay in use.
func prepareSwitchToACME(c *cluster, _ *node) change {
	const name = "www.shop.test"
	dir := c.t.TempDir()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, name)
	c.must(err)
	c.must(pair.Write(dir, "shop"))
	files := tlsServer(name, fmt.Sprintf("%s/shop.crt; ssl_certificate_key %[1]s/shop.key", dir))
	before := c.mustApply(func(s *site) { s.blocks = []string{files} })
	file, next := c.writeSite(func(s *site) {
		s.marker = c.unique("version")
		s.blocks = []string{pebbleIssuer, tlsServer(name, "auto")}
	})
	certificate := certificateChange(c, name, nil)
	return change{
		run:      skippingImpaired("config", "apply", file, "--now"),
		observe:  func(n *node) string { return n.get("/version") + " with " + certificate.observe(n) },
		before:   before + " with " + certificate.before,
		after:    next.marker + " with " + certificate.before,
		problems: []string{"certificate_"},
	}
}

// addCertificateArgs returns the command that stores a new certificate under a name.
func addCertificateArgs(c *cluster, name string) []string {
	dir := c.t.TempDir()
	c.must(harness.NewKeyPair(c.t).Write(dir, name))
	return []string{"cert", "add", name, filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")}
}

func prepareReplacement(c *cluster, via *node) change {
	c.mustRun(via, addCertificateArgs(c, "shop")...)
	c.mustApply(func(s *site) { s.blocks = append(s.blocks, tlsServer("localhost", "managed:shop")) })
	return certificateChange(c, "localhost", command(addCertificateArgs(c, "shop")...))
}

func prepareCertificateRemoval(c *cluster, via *node) change {
	c.mustRun(via, addCertificateArgs(c, "unused")...)
	observe := func(n *node) string {
		if n.isFrozen() {
			return errFrozen.Error()
		}
		r := n.runUnrecorded("cert", "list")
		switch {
		case r.exitCode != 0:
			return r.output
		case strings.Contains(r.output, "unused"):
			return "stored"
		}
		return "removed"
	}
	return change{run: command("cert", "remove", "unused"), observe: observe, before: "stored", after: "removed"}
}

// prepareIdentityRotation gives each node an API port, which must then present the new identity.
func prepareIdentityRotation(c *cluster, via *node) change {
	for _, n := range c.nodes {
		n.mainConf += "api_listen 7948;\n"
		n.writeConf()
		c.mustRun(n, "-s", "reload")
	}
	var first string
	c.await("the first identity", func() error {
		chain, err := via.certificateChain("7948", "")
		if err == nil {
			first = identity.Pin(chain[1])
		}
		return err
	})
	observe := func(n *node) string {
		chain, err := n.certificateChain("7948", "")
		switch {
		case err != nil:
			return err.Error()
		case identity.Pin(chain[1]) == first:
			return "the first identity"
		}
		return "a new identity"
	}
	return change{run: command("cluster", "identity", "rotate"), observe: observe, before: "the first identity", after: "a new identity"}
}
