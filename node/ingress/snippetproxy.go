package ingress

import (
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// proxyPassConfiner rewrites the proxy_pass directives of a snippet, so that each checks its destination and no reload waits for DNS.
type proxyPassConfiner struct {
	resolver directives
	err      error
}

// confineProxyPasses returns a snippet with confined proxy_pass directives. It modifies the snippet's blocks.
func (in *ingress) confineProxyPasses(snippet directives, isServer bool) (directives, error) {
	c := proxyPassConfiner{resolver: in.settings.searchingResolver()}
	snippet = c.confineLocation(snippet, "")
	if isServer {
		useDefaultHeaders(snippet)
	}
	return snippet, c.err
}

// confineLocation confines the content of a location. prefix is its path, if that is literal.
func (c *proxyPassConfiner) confineLocation(content directives, prefix string) directives {
	content, hasPass := c.confineBlock(content, prefix)
	if hasPass {
		content.add(content[0].Pos, "proxy_allow_upstream", allowedDestinationVariable)
		content.append(c.resolver...)
	}
	return content
}

// confineBlock also reports whether the block has a proxy_pass outside its nested locations.
func (c *proxyPassConfiner) confineBlock(content directives, prefix string) (_ directives, hasPass bool) {
	var rewrite directives
	for _, d := range content {
		switch d.Name {
		case "proxy_pass":
			hasPass = true
			rewrite = c.confinePass(d, prefix)
		case "location":
			d.Block = c.confineLocation(d.Block, literalKey(d).pattern)
		default:
			_, hasNested := c.confineBlock(d.Block, "")
			hasPass = hasPass || hasNested
		}
	}
	return slices.Concat(content, rewrite), hasPass
}

// confinePass gives the URL a variable, so that its host is resolved for each request. Its path would then replace the whole URI, so it
// becomes the returned rewrite.
func (c *proxyPassConfiner) confinePass(d *config.Directive, prefix string) (rewrite directives) {
	if len(d.Args) != 1 || strings.HasPrefix(d.Args[0], "$") {
		return nil
	}
	url := d.Args[0]
	_, err := outgoingURL(url)
	_, path := splitURL(url)
	switch {
	case err != nil:
		c.err = d.Pos.Errorf(`invalid "proxy_pass": %v`, err)
	case strings.Contains(url, "$"):
		return nil
	case path == "":
	case !strings.HasPrefix(prefix, "/") || strings.Contains(path, "%") || path[0] != '/':
		c.err = d.Pos.Errorf(`"proxy_pass" can have a path only directly in a location with a literal path, and without escapes`)
	default:
		rewrite.add(d.Pos, "rewrite", "(?s)^"+regexp.QuoteMeta(prefix)+"(.*)", path+"$1", "break")
	}
	d.Args = []string{strings.TrimSuffix(url, path) + emptyVariable}
	return rewrite
}

const emptyVariable = "$k8s_empty"

// useDefaultHeaders makes the locations of a server-snippet send nginx's default headers and those of the snippet, as in ingress-nginx,
// instead of those for the backends of Ingresses.
func useDefaultHeaders(snippet directives) {
	inherited := snippet.filter(func(d *config.Directive) bool { return d.Name == "proxy_set_header" })
	for _, d := range snippet {
		content := directives(d.Block)
		switch {
		case d.Name != "location" || content.has("proxy_set_header") || !content.has("proxy_allow_upstream", "location"):
		case len(inherited) > 0:
			d.Block = slices.Concat(content, inherited)
		default:
			d.Block = slices.Concat(content, one(d.Pos, "proxy_set_header", "Host", "$proxy_host"))
		}
	}
}
