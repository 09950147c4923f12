package discovery

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/registry"
)

// The registry fails for one Consul service, or for one Kubernetes namespace.
func TestFailureOfOneServiceChangesNothingForOthers(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"slow":       func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"throttled":  respondWith(http.StatusTooManyRequests, ""),
		"denied":     respondWith(http.StatusForbidden, ""),
		"failing":    respondWith(http.StatusInternalServerError, ""),
		"malformed":  respondWith(http.StatusOK, "<html>"),
		"disconnect": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		for _, others := range []int{1, 2 * maxBlockingQueries} { // many Consul services share the queries of the catalog
			forBothRegistries(t, fmt.Sprint("/", name, "/", others), func(t *testing.T, kind config.ProviderKind) {
				var s registry.Server
				var fails atomic.Bool
				f := newRegistryFixture(t, kind, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if fails.Load() && strings.Contains(r.URL.Path, "faulty") {
						fail(w, r)
						return
					}
					s.ServeHTTP(w, r)
				}))
				setAll := func(addr string) {
					s.SetService("faulty", endpointAt(addr))
					for i := range others {
						s.SetService(fmt.Sprint("s", i), endpointAt(addr))
					}
				}
				setAll("10.0.0.1:80")
				fails.Store(true)
				faulty := serviceQuery("faulty")
				if kind == config.Kubernetes {
					faulty.Discovery.Namespace = "faulty"
				}
				f.watch(faulty)
				for i := range others {
					f.watch(serviceQuery(fmt.Sprint("s", i)))
				}
				addr := ""
				for round := range 20 {
					addr = fmt.Sprintf("10.0.1.%d:80", round)
					setAll(addr)
					f.after(2 * time.Second)
					for i := range others {
						f.expectService(fmt.Sprint("s", i), addr, "")
					}
				}
				fails.Store(false)
				f.after(time.Minute)
				f.expectService("faulty", addr, "")
			})
		}
	}
}
