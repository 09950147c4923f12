package discovery

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/tick"
)

// watchedObjects is what a KubernetesWatch has delivered.
type watchedObjects struct {
	*registryFixture
	api            *KubernetesAPI
	lists, objects atomic.Int64
	isCurrent      atomic.Bool
}

// watchObjects starts a KubernetesWatch. It must be called in a synctest bubble.
func watchObjects(t *testing.T, h http.Handler) *watchedObjects {
	o := &watchedObjects{registryFixture: newRegistryFixture(t, config.Kubernetes, h)}
	o.api = NewKubernetesAPI(o.provider, "", o.readFile)
	o.api.client.transport.DialContext = o.registries.dial
	w := KubernetesWatch[struct{}]{
		Path: EndpointSlicePath(""),
		Replace: func(all []*struct{}) {
			o.lists.Add(1)
			o.objects.Store(int64(len(all)))
		},
		Apply:  func(*struct{}, bool) {},
		Report: func(err error) { o.isCurrent.Store(err == nil) },
	}
	go w.Run(t.Context(), o.api)
	return o
}

// busyAPIServer has busyObjects objects. Like a real API server, it gives up on a list after a minute.
type busyAPIServer struct {
	queueTime          time.Duration // for each request
	readTime, sendTime time.Duration // for each object, before and after the header
	refusesEveryOther  bool
	requests           atomic.Int64
}

const busyObjects = 620

func (s *busyAPIServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	began := time.Now()
	if s.refusesEveryOther && s.requests.Add(1)%2 == 0 {
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	tick.Sleep(r.Context(), s.queueTime)
	if r.FormValue("watch") != "" {
		w.(http.Flusher).Flush()
		tick.Sleep(r.Context(), longPollTimeout)
		return
	}
	first, _ := strconv.Atoi(r.FormValue("continue"))
	count, _ := strconv.Atoi(r.FormValue("limit"))
	next := strconv.Itoa(first + count)
	if first+count >= busyObjects {
		count = busyObjects - first
		next = ""
	}
	tick.Sleep(r.Context(), min(time.Minute, s.readTime*time.Duration(count)))
	if time.Since(began) >= time.Minute {
		w.WriteHeader(http.StatusGatewayTimeout)
		return
	}
	fmt.Fprintf(w, `{"metadata":{"resourceVersion":"1","continue":%q},"items":[`, next)
	for i := range count {
		fmt.Fprint(w, strings.Repeat(",", min(i, 1)), sliceJSON(fmt.Sprint("s", first+i), "1", `{"port":80}`, `{"addresses":["10.0.0.1"]}`))
		w.(http.Flusher).Flush()
		tick.Sleep(r.Context(), s.sendTime)
		if time.Since(began) >= time.Minute {
			panic(http.ErrAbortHandler)
		}
	}
	fmt.Fprint(w, "]}")
}

func TestListOfBusyAPIServerCompletes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		server *busyAPIServer
		within time.Duration
	}{
		"late headers":    {&busyAPIServer{queueTime: 11 * time.Second}, 34 * time.Second},
		"slow body":       {&busyAPIServer{sendTime: 64 * time.Millisecond}, 41 * time.Second},
		"server timeout":  {&busyAPIServer{readTime: 200 * time.Millisecond}, 190 * time.Second},
		"body is cut off": {&busyAPIServer{sendTime: 200 * time.Millisecond}, 190 * time.Second},
		"429":             {&busyAPIServer{refusesEveryOther: true}, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := watchObjects(t, c.server)
				_, requests := o.after(c.within)
				if !o.isCurrent.Load() || o.objects.Load() != busyObjects {
					t.Errorf("the watch has %d objects after %q", o.objects.Load(), requests)
				}
				c.server.requests.Store(0)
				if list, err := ListKubernetes[struct{}](t.Context(), o.api, "/", nil); err != nil || len(list) != busyObjects {
					t.Errorf("the list has %d objects: %v", len(list), err)
				}
			})
		})
	}
}

func TestDiscoveryListsBusyAPIServer(t *testing.T) {
	t.Parallel()
	for _, server := range []*busyAPIServer{{sendTime: 64 * time.Millisecond}, {readTime: 40 * time.Millisecond}} {
		synctest.Test(t, func(t *testing.T) {
			watchRegistry(t, config.Kubernetes, config.ServiceSelector{}, server).expect(41*time.Second, "10.0.0.1:80", "")
		})
	}
}

func TestSlowListsDoNotDelayOtherRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := watchObjects(t, &busyAPIServer{readTime: 100 * time.Millisecond})
		for range maxConcurrentRequests {
			go ListKubernetes[struct{}](t.Context(), o.api, "/", nil) //nolint:errcheck // it only takes a slot
		}
		synctest.Wait()
		if err := o.api.Do(t.Context(), http.MethodGet, "/lease", nil, nil); err != nil {
			t.Error(err)
		}
	})
}

func abortConnection(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func TestKubernetesWatchResumesWithoutList(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handler     http.HandlerFunc
		maxRequests int
	}{
		"429": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "30")
			w.WriteHeader(http.StatusTooManyRequests)
		}, 3},
		"429 as an event": {respondWith(200, `{"type":"ERROR","object":{"code":429,"details":{"retryAfterSeconds":30}}}`), 3},
		"lost connection": {abortConnection, 25}, // with jitter, the longest pause can be 4 s
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var fault atomic.Pointer[http.HandlerFunc]
				o := watchObjects(t, withFault(&fault, new(busyAPIServer)))
				_, before := o.after(longPollTimeout - time.Second)
				fault.Store(&c.handler)
				if _, requests := o.after(70 * time.Second); o.isCurrent.Load() || len(requests)-len(before) > c.maxRequests {
					t.Errorf("current: %t, after %q", o.isCurrent.Load(), requests)
				}
				fault.Store(nil)
				_, requests := o.after(30 * time.Second)
				isList := func(request string) bool { return strings.Contains(request, "limit=500") }
				if !o.isCurrent.Load() || o.lists.Load() != 1 || slices.ContainsFunc(requests[len(before):], isList) {
					t.Errorf("current: %t, after %q", o.isCurrent.Load(), requests)
				}
			})
		})
	}
}

// withFault returns a handler that uses *fault instead of h while that is set.
func withFault(fault *atomic.Pointer[http.HandlerFunc], h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if f := fault.Load(); f != nil {
			f.ServeHTTP(w, r)
			return
		}
		h.ServeHTTP(w, r)
	}
}

func TestKubernetesWatchNoticesRestoredServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s registry.Server
		s.SetEndpoints(endpointAt("10.0.0.2:80"))
		f := watchRegistry(t, config.Kubernetes, config.ServiceSelector{}, &s)
		f.expect(0, "10.0.0.2:80", "")
		s.SetCustomResponseHandler(abortConnection)
		f.expect(5*time.Second, "10.0.0.2:80", "failed")
		s.SetCustomResponseHandler(new(busyAPIServer).ServeHTTP) // it has version 1, and accepts any watch
		f.expect(10*time.Second, "10.0.0.1:80", "")
	})
}
