package reference

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/filter"
	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/lb/otel"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/variable"
)

// builtinVariables returns the names in a table and those of a block's GeoIP directives, as variables.txt writes them.
func builtinVariables(table *variable.Table, block *config.HTTP) (all []string) {
	names, prefixes := table.Names()
	for _, name := range names {
		all = append(all, "$"+name)
	}
	for _, prefix := range prefixes {
		all = append(all, "$"+prefix+"NAME")
	}
	for _, database := range block.Databases {
		for _, v := range database.Vars {
			all = append(all, "$"+v.Name)
		}
	}
	return append(all, "$"+config.StoredSecretPrefix+"NAME")
}

// TestEveryVariableHasText fills the variable tables with the same calls as package lb.
func TestEveryVariableHasText(t *testing.T) {
	t.Parallel()
	const geoIP = "{ geoip_country a.mmdb; geoip_city a.mmdb; geoip_org a.mmdb; }"
	cfg, err := load("http " + geoIP + " stream " + geoIP)
	if err != nil {
		t.Fatal(err)
	}
	httpTable := variable.NewTable()
	streamTable := variable.NewTable()
	request.AddVariables(httpTable, request.ProcessInfo{ConnCounts: func() (_, _, _, _ int64) { return }})
	filter.AddUserIDVariables(httpTable)
	proxy.AddVariables(httpTable)
	otel.AddVariables(httpTable)
	lb.AddACMEVariables(httpTable, nil)
	access.NewSecureLinks(httpTable)
	access.NewRefererRules(httpTable)
	access.NewJWTVariables(httpTable)
	for _, name := range oidc.VariableNames() {
		if prefix, isPrefix := strings.CutSuffix(name, "NAME"); isPrefix {
			httpTable.AddPrefix(prefix, nil)
		} else {
			httpTable.Add(variable.Variable{Name: name})
		}
	}
	request.AddSessionVariables(streamTable, request.ProcessInfo{})
	if _, err := stream.NewPrereadVariables(streamTable); err != nil {
		t.Fatal(err)
	}

	for block, builtin := range map[string][]string{
		"http": builtinVariables(httpTable, cfg.HTTP), "stream": builtinVariables(streamTable, cfg.Stream),
	} {
		var described []string
		for _, s := range variableSections() {
			for _, e := range s.entries {
				if s.appliesToContext(block) && e.text != "" {
					described = append(described, e.names()...)
				}
			}
		}
		for _, name := range builtin {
			if !slices.Contains(described, name) {
				t.Errorf("%s in %s has no entry in variables.txt", name, block)
			}
		}
		for i, name := range described {
			if !slices.Contains(builtin, name) || slices.Contains(described[:i], name) {
				t.Errorf("variables.txt describes %s for %s twice, or it does not exist there", name, block)
			}
		}
	}
}
