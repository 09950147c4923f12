package repository

import (
	"slices"
	"strings"
	"testing"
)

// packageLayers lists the packages by layer, from the lowest to the highest. A package may import only lower layers. Every new
// package must be added here, except a feature.
func packageLayers() [][]string {
	return [][]string{
		{
			"docs", "config/tools/nginxdiff", "internal/retry", "internal/sustained", "lb/internal/websocket", "lb/internal/window", "lb/outcome",
			"node/internal/devpath",
		},
		{
			"cmd/internal/resolvconf", "internal/ascii", "internal/fifo", "internal/hook", "internal/task", "internal/tick",
			"lb/activity", "lb/idle", "lb/internal/jsonescape", "lb/internal/worklist",
			"node/failover/netif", "node/feature/rolls/rollreport", "node/internal/buildinfo", "node/jsonrename",
		},
		{"internal/stickymiss", "node/failover/nft"},
		{"cmd/weir/manual", "internal/host", "internal/logredact", "lb/loadsync", "node/failover/arptable", "node/internal/memo"},
		{
			"internal/confine", "internal/durable", "internal/errno", "internal/suggest",
			"lb/epoll", "lb/internal/hostsfile", "lb/preread", "lb/stats", "lb/statuszone", "lb/worker", "lb/yield",
		},
		{
			"api/dashboard", "cmd/weir/roll", "config", "config/includes", "discovery/dnstest", "internal/errorlog",
			"lb/canary", "lb/filecache", "lb/listen", "lb/mp4", "lb/wire",
			"node/capability", "node/process/fdpass", "node/process/pidfile", "node/process/runas",
		},
		{"node/failover/placement"},
		{"node/failover/readiness", "node/failover/steerer"},
		{
			"config/reference", "consensus/state", "discovery", "discovery/kube", "discovery/zone", "gossip", "internal/configblocks", "internal/redact",
			"lb/cache/store", "lb/datagram", "lb/dryrun", "lb/fastcgi", "lb/htpasswd", "lb/jwt", "lb/limit/zone", "lb/quicserver", "lb/scgi",
			"lb/sticky", "lb/tlsconfig", "lb/upstream", "lb/uwsgi", "lb/variable",
			"node/bundle", "node/failover/bgp", "node/failover/vip", "node/feature/acme/acmedns", "node/internal/stablehash", "node/transport",
		},
		{
			"config/reference/generate", "config/tools/regexsample", "consensus", "lb/accesslog", "lb/client", "lb/keyval",
			"node/admin", "node/history", "node/process/privsep", "node/store",
		},
		{"lb/request", "node/admin/raftwriter", "node/cluster", "node/statesync/overlay", "node/store/storetest"},
		{
			"lb/access", "lb/cache", "lb/http1", "lb/http2", "lb/http3", "lb/limit", "lb/multiplex", "lb/oidc", "lb/route", "lb/static",
		},
		{"config/tools/configlint", "lb/cgi", "lb/connpool", "lb/filter", "lb/otel", "node/ingress/ingressmetrics", "node/setup"},
		{"config/tools/configdiff", "lb/health", "lb/proxy", "lb/site"},
		{"lb/httpserver", "lb/stream"},
		{"lb"},
		{"node/failover/reach", "node/failover/steering"},
		{"config/tools/configtest", "lb/lbtest", "node/ingress", "node/poolsync", "node/statesync"},
		{"node/failover", "node/failover/localcheck", "node/failover/portcheck", "node/ingress/ingresscontroller"},
		{"node/failover/handover"},
		{anyFeature},
		{"node/monitor", "node/preflight"},
		{"node/configcheck", "node/feature/notify"},
		{"api", "node/apiport", "node/control", "node/process/replica"},
		{"node/process/upgrade"},
		{"node"},
		{"cmd/weir/cli"},
		{"cmd/entrypoint", "cmd/package", "cmd/weir", "cmd/weir/manual/siteindex"},
	}
}

// anyFeature stands for the packages below node/feature that packageLayers does not name. They may import each other.
const anyFeature = "node/feature/*"

func isFeaturePackage(dir string) bool { return strings.HasPrefix(dir, "node/feature/") }

// importAllowlists lists the only internal imports of packages that are more restricted than their layer.
func importAllowlists() map[string][]string {
	return map[string][]string{
		"lb/sticky": {"config"},
		"lb/upstream": {
			"config", "lb/activity", "lb/idle", "lb/loadsync", "lb/outcome", "internal/stickymiss", "lb/internal/worklist",
			"lb/sticky",
		},
		"lb/client": {"lb/tlsconfig", "lb/listen", "lb/wire", "lb/worker"}, // and therefore no HTTP
		"lb/http1":  {"lb/request", "lb/variable"},
		"lb/http3":  {"lb/internal/window", "lb/multiplex", "lb/request", "lb/wire"},
		"lb/http2":  {"lb/internal/window", "lb/multiplex", "lb/request", "lb/variable", "lb/wire"},
		"consensus": {"config", "consensus/state", "internal/durable"},
		"discovery": {"config"},

		"consensus/state": {"config", "internal/durable"},
	}
}

// independentPackages lists groups of packages that must not import each other.
func independentPackages() [][]string {
	return [][]string{
		{"lb/access", "lb/limit", "lb/cache", "lb/proxy"},
		{"lb/httpserver", "lb/connpool"},
		{"lb/httpserver", "lb/proxy"},
		{"lb/httpserver", "lb/health"},
		{"gossip", "consensus", "discovery"},
	}
}

// isSupportPackage reports whether dir exists only for examples, tests or benchmarks. Production code must not import
// it.
func isSupportPackage(dir string) bool {
	return strings.HasPrefix(dir, "examples/") || strings.HasPrefix(dir, "cluster-test/") || strings.HasPrefix(dir, "internal/testing/")
}

func checkImportLayers(t *testing.T, h repository) {
	levels := map[string]int{}
	for level, dirs := range packageLayers() {
		for _, dir := range dirs {
			levels[dir] = level
		}
	}
	for _, s := range h.files {
		if _, isListed := levels[s.dir]; !isListed && isFeaturePackage(s.dir) {
			levels[s.dir] = levels[anyFeature]
		}
	}
	for _, s := range h.files {
		if s.test {
			continue
		}
		from, known := levels[s.dir]
		if !known && !isSupportPackage(s.dir) {
			t.Errorf("%s: package %s is missing from packageLayers", s.path, s.dir)
			continue
		}
		for _, path := range s.imports() {
			to, ours := strings.CutPrefix(path, module)
			if !ours {
				continue
			}
			if reason := importViolation(s.dir, to, from, levels); reason != "" {
				t.Errorf("%s imports %s: %s", s.path, to, reason)
			}
		}
	}
}

// importViolation returns why dir may not import to, or "" if it may.
func importViolation(dir, to string, from int, levels map[string]int) string {
	cluster := []string{"gossip", "consensus", "consensus/state", "discovery", "discovery/dnstest", "api", "node"}
	basics := []string{"internal/ascii", "internal/host", "internal/retry", "internal/sustained", "internal/task", "internal/tick"}
	components := []string{"node/cluster", "node/poolsync", "node/statesync"}
	allowed, limited := importAllowlists()[dir]
	switch {
	case isSupportPackage(dir), isSupportPackage(to) && dir == "lb/lbtest": // lbtest is test support too
		return ""
	case isSupportPackage(to):
		return "it is only for examples and tests"
	case strings.HasPrefix(to, "cmd/") && !strings.HasPrefix(dir, "cmd/"):
		return "only commands may import cmd; move what they share below internal"
	case (isFeaturePackage(dir) || dir == "node/monitor" || dir == "api") && slices.Contains(components, to):
		return `a feature declares the methods that it uses; see "Add a feature" in CONTRIBUTING.md`
	case from == levels[anyFeature] && levels[to] == from:
		return ""
	case levels[to] > from, levels[to] == from && !slices.Contains(allowed, to):
		return "only lower layers may be imported"
	case limited && !slices.Contains(allowed, to) && !slices.Contains(basics, to):
		return "it may import only " + strings.Join(allowed, ", ")
	case (dir == "lb" || strings.HasPrefix(dir, "lb/")) && slices.Contains(cluster, to):
		return "lb must not depend on cluster packages"
	}
	for _, group := range independentPackages() {
		if slices.Contains(group, dir) && slices.Contains(group, to) {
			return "these packages must be independent"
		}
	}
	return ""
}

// libraryUsers lists the packages that may import each library.
func libraryUsers() map[string][]string {
	return map[string][]string{
		"github.com/hashicorp/memberlist":   {"gossip"},
		"github.com/hashicorp/raft":         {"consensus"},
		"github.com/hashicorp/raft-boltdb":  {"consensus"},
		"github.com/hashicorp/go-hclog":     {"consensus"},
		"go.etcd.io/bbolt":                  {"consensus"},
		"github.com/anishathalye/porcupine": {"consensus", "cluster-test"},
		"github.com/mholt/acmez/v3":         {"node/feature/acme"},
		"github.com/libdns/libdns":          {"node/feature/acme/acmedns"},
		"github.com/libdns/cloudflare":      {"node/feature/acme/acmedns"},
		"github.com/rogpeppe/go-internal":   {"node/bundle"},
		"github.com/miekg/dns": {"node/feature/acme", "node/feature/acme/acmedns",
			"cluster-test", "cluster-test/bench", "cluster-test/compare", "discovery", "discovery/dnstest", "discovery/zone", "examples/run"},
		"golang.org/x/net/http2":         {"lb/http2", "cluster-test/bench", "lb"},
		"github.com/pires/go-proxyproto": {"lb/listen"},
		"github.com/quic-go/quic-go": {"lb/quicserver", "lb/http3", "lb/httpserver",
			"lb/lbtest", "lb", "cluster-test", "cluster-test/bench", "cluster-test/compare"},
		"github.com/quic-go/qpack":        {"lb/http3", "lb/lbtest", "cluster-test/bench"},
		"golang.org/x/net/publicsuffix":   {"config"},
		"golang.org/x/net/html":           {"cluster-test"},
		"golang.org/x/net/ipv4":           {"lb/quicserver"},
		"github.com/dlclark/regexp2":      {"lb/variable"},
		"github.com/lestrrat-go/strftime": {"lb/request"},
		"golang.org/x/crypto":             {"lb/tlsconfig", "lb/sticky", "lb/htpasswd", "lb/preread", "cluster-test"},
		"golang.org/x/sys": {"internal/fifo", "internal/hook", "lb/listen", "lb/datagram", "lb/quicserver", "lb/yield", "node/apiport", "node/control",
			"lb/wire", "lb/static", "lb/filecache", "lb/cache/store", "node/failover/vip", "node/process/privsep", "node/process/upgrade", "node/failover/bgp",
			"internal/host", "node/process/runas", "node/failover/arptable", "node/failover/nft", "node/failover/steerer",
			"cluster-test/network", "cluster-test", "internal/testing/simhost"},
		"github.com/klauspost/compress":            {"lb/filter", "lb/lbtest"},
		"github.com/andybalholm/brotli":            {"lb/filter", "lb/lbtest"},
		"github.com/youmark/pkcs8":                 {"lb/tlsconfig"},
		"github.com/GehirnInc/crypt":               {"lb/htpasswd"},
		"github.com/go-crypt/x":                    {"lb/htpasswd"},
		"github.com/go-jose/go-jose/v4":            {"lb/jwt", "internal/testing/oidctest", "cluster-test"},
		"github.com/hashicorp/go-sockaddr":         {"gossip"},
		"github.com/hashicorp/go-msgpack/v2":       {"consensus"},
		"github.com/prometheus/client_golang":      {"api", "cluster-test"},
		"github.com/prometheus/common":             {"api", "cluster-test"},
		"github.com/prometheus/prometheus":         {"cluster-test"},
		"go.yaml.in/yaml/v2":                       {"cluster-test"},
		"go.yaml.in/yaml/v3":                       {"discovery/kube", "cluster-test"},
		"github.com/getkin/kin-openapi":            {"cluster-test"},
		"google.golang.org/grpc":                   {"cluster-test", "lb/tests/observability"},
		"go.opentelemetry.io/proto/otlp":           {"lb/tests/observability"},
		"github.com/zitadel/oidc/v3":               {"cluster-test"},
		"github.com/chromedp/chromedp":             {"cluster-test"},
		"github.com/nginxinc/nginx-plus-go-client": {"cluster-test"},
		"github.com/oschwald/maxminddb-golang/v2":  {"lb/variable"},
		"google.golang.org/genproto":               {"lb/tests/observability"},
		"google.golang.org/protobuf":               {"lb/otel", "lb/tests/observability"},
		"github.com/dunglas/httpsfv":               {"lb/cache"},
		"github.com/maxmind/mmdbwriter":            {"lb"},
		"github.com/vishvananda/netlink":           {"node/failover/vip", "node/failover/arptable", "node/failover/nft", "node/failover/steerer"},
		"github.com/osrg/gobgp/v4/pkg/packet/bgp":  {"node/failover/bgp"},
		"github.com/mdlayher/ndp":                  {"node/failover/vip"},
		"golang.org/x/text":                        {"config", "config/tools/configtest", "lb/variable"},
		"golang.org/x/term":                        {"cmd/weir/cli"},
	}
}

func checkLibraryUsers(t *testing.T, h repository) {
	homes := libraryUsers()
	for _, s := range h.files {
		user := s.dir
		if isIntegrationTestPackage(s.dir) {
			user = "cluster-test"
		}
		if strings.HasPrefix(s.dir, "lb/tests/") {
			user = "lb"
		}
		for _, path := range s.imports() {
			for library, dirs := range homes {
				isAllowed := slices.Contains(dirs, user) || slices.Contains(dirs, s.dir)
				if (path == library || strings.HasPrefix(path, library+"/")) && !isAllowed {
					t.Errorf("%s imports %s, which only %s may import", s.path, path, strings.Join(dirs, ", "))
				}
			}
			first, _, _ := strings.Cut(path, "/")
			if strings.Contains(first, ".") && !strings.HasPrefix(path, module) && !slices.ContainsFunc(keys(homes), func(library string) bool {
				return path == library || strings.HasPrefix(path, library+"/")
			}) {
				t.Errorf("%s imports %s, which is not listed in libraryUsers", s.path, path)
			}
		}
	}
}

// isIntegrationTestPackage reports whether dir is a package of cluster-test that shares the libraries allowed for "cluster-test".
func isIntegrationTestPackage(dir string) bool {
	tools := []string{"cluster-test/bench", "cluster-test/compare", "cluster-test/network"}
	return strings.HasPrefix(dir, "cluster-test/") && !slices.Contains(tools, dir)
}

func keys(m map[string][]string) []string {
	var all []string
	for key := range m {
		all = append(all, key)
	}
	return all
}
