package simulation

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/ingress"
	"github.com/weir-lb/weir/node/ingress/ingresscontroller"
)

// statefulSet plays Kubernetes for the replicas of an Ingress controller. Each pod is a new machine.
type statefulSet struct {
	*nodetest.Cluster
	apiServer *simhost.Machine
	backend   *nodetest.Backend
	small     *nodetest.Backend // of the Service for /small; may be nil
	claims    map[int]string    // the data directory of each ordinal
	writes    []string          // the acknowledged changes

	mu      sync.Mutex
	size    int
	pods    map[int]*nodetest.Node
	objects map[string]storedObject // the Secret and the Lease, by path
	version int
}

type storedObject struct {
	Metadata map[string]any `json:"metadata"`
	Data     map[string]any `json:"data"`
}

const clusterSecretPath = "/api/v1/namespaces/weir/secrets/weir-cluster"

// runStatefulSet calls test with three pods that have formed a cluster and made a change.
func runStatefulSet(t *testing.T, test func(s *statefulSet), options ...func(s *statefulSet)) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		s := &statefulSet{
			Cluster:   c,
			apiServer: c.Network.AddMachine(),
			backend:   c.AddBackend("web"),
			claims:    map[int]string{},
			pods:      map[int]*nodetest.Node{},
			objects:   map[string]storedObject{},
		}
		for _, option := range options {
			option(s)
		}
		s.emptySecret()
		l, err := s.apiServer.NewProcess().Listen("tcp", s.apiAddr())
		c.Must(err)
		go http.Serve(l, s) //nolint:errcheck // it ends with the network
		s.scale(3)
		s.awaitOneCluster()
		test(s)
	})
}

func (s *statefulSet) apiAddr() string { return fmt.Sprint(s.apiServer.Addr, ":6443") }

func (s *statefulSet) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *statefulSet) emptySecret() {
	s.locked(func() { s.objects[clusterSecretPath] = storedObject{Metadata: map[string]any{"resourceVersion": "0"}} })
}

func (s *statefulSet) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("watch") {
		w.(http.Flusher).Flush()
		select {
		case <-r.Context().Done():
		case <-time.After(30 * time.Second):
		}
		return
	}
	var sent storedObject
	_ = json.NewDecoder(r.Body).Decode(&sent) // a GET has no body
	s.mu.Lock()
	defer s.mu.Unlock()
	key := r.URL.Path
	if r.Method == http.MethodPost {
		key += fmt.Sprint("/", sent.Metadata["name"])
	}
	stored, exists := s.objects[key]
	switch name := path.Base(key); {
	case r.Method != http.MethodGet && sent.Metadata["resourceVersion"] != stored.Metadata["resourceVersion"]:
		w.WriteHeader(http.StatusConflict)
	case r.Method != http.MethodGet:
		s.version++
		sent.Metadata["resourceVersion"] = fmt.Sprint(s.version)
		s.objects[key] = sent
		fmt.Fprint(w, "{}")
	case exists:
		_ = json.NewEncoder(w).Encode(stored) // the client tries again
	case strings.HasPrefix(name, "weir"):
		w.WriteHeader(http.StatusNotFound)
	case name == "scale":
		fmt.Fprintf(w, `{"spec": {"replicas": %d}}`, s.size)
	default:
		fmt.Fprintf(w, `{"metadata": {"resourceVersion": "1"}, "items": [%s]}`, s.items(name))
	}
}

func (s *statefulSet) items(resource string) string {
	const web = `{"metadata": {"namespace": "app", "name": "web", "labels": {"kubernetes.io/service-name": "web"}}, `
	var pods []string
	for ordinal, n := range s.pods {
		pods = append(pods, fmt.Sprintf(`{"metadata": {"name": "weir-%d"}, "status": {"podIP": "%s"}}`, ordinal, n.Addr))
	}
	items := map[string]string{
		"pods":       strings.Join(pods, ","),
		"ingresses":  web + `"spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}}`,
		"services":   web + `"spec": {"ports": [{"name": "http", "port": 80, "protocol": "TCP"}]}}`,
		"configmaps": `{"metadata": {"namespace": "weir", "name": "weir"}, "data": {"disable-access-log": "true"}}`,
		"endpointslices": web + `"addressType": "IPv4", "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}],
			"endpoints": [{"addresses": ["` + s.backend.Machine.Addr.String() + `"]}]}`,
	}
	if s.small != nil {
		small := strings.NewReplacer(`"web"`, `"small"`, s.backend.Machine.Addr.String(), s.small.Machine.Addr.String())
		items["services"] += "," + small.Replace(items["services"])
		items["endpointslices"] += "," + small.Replace(items["endpointslices"])
		items["ingresses"] += "," + small.Replace(web) + `"spec": {"rules": [{"http": {"paths": [
			{"path": "/small", "pathType": "Prefix", "backend": {"service": {"name": "small", "port": {"number": 80}}}}]}}]}}`
	}
	return items[resource]
}

// scale sets the size, and creates and deletes pods all at once.
func (s *statefulSet) scale(size int) {
	s.resize(size)
	s.startContainers()
}

// resize is scale without starting containers.
func (s *statefulSet) resize(size int) {
	s.locked(func() { s.size = size })
	s.deletePods(slices.DeleteFunc(slices.Collect(maps.Keys(s.pods)), func(ordinal int) bool { return ordinal < size })...)
	var addrs []string
	for ordinal := range size {
		if s.pods[ordinal] == nil {
			n := s.AddNode()
			if claim := s.claims[ordinal]; claim != "" {
				s.Must(os.Rename(claim, n.Path("data")))
			}
			s.claims[ordinal] = n.Path("data")
			s.locked(func() { s.pods[ordinal] = n })
		}
		addrs = append(addrs, s.pods[ordinal].Addr.String())
	}
	s.ChangeDNS(func(view *dnstest.Server) { view.SetHost("nodes.test", 1, addrs...) })
}

func (s *statefulSet) deletePods(ordinals ...int) {
	var stopping sync.WaitGroup
	for _, ordinal := range ordinals {
		stopping.Go(s.pods[ordinal].Stop)
	}
	stopping.Wait()
	for _, ordinal := range ordinals {
		s.pods[ordinal].Unplug()
		s.locked(func() { delete(s.pods, ordinal) })
	}
}

// loseVolumes deletes pods without warning, together with their claims.
func (s *statefulSet) loseVolumes(ordinals ...int) {
	for _, ordinal := range ordinals {
		s.pods[ordinal].Unplug()
		delete(s.claims, ordinal)
	}
	s.deletePods(ordinals...)
}

// startContainers starts weir in the pods in which it does not run.
func (s *statefulSet) startContainers() {
	for ordinal, n := range s.pods {
		if n.IsRunning() {
			continue
		}
		o := &ingresscontroller.Options{Options: ingress.DefaultOptions()}
		o.API = discovery.NewKubernetesAPI(&config.DiscoveryProvider{Kind: config.Kubernetes, Address: s.apiAddr(), Timeout: 10 * time.Second}, "", os.ReadFile)
		o.APIServer = "http://" + s.apiAddr()
		o.ConfigMap = kube.Ref{Namespace: "weir", Name: "weir"}
		o.ServeWithoutClass = true
		o.HTTPPort = 80
		o.RunDir = n.Path("")
		o.Cluster = ingress.ClusterOptions{
			Join:        "nodes.test",
			Address:     n.Addr.String(),
			DataDir:     n.Path("data"),
			Node:        fmt.Sprint("weir-", ordinal),
			StatefulSet: kube.Ref{Namespace: "weir", Name: "weir"},
		}
		n.Ingress = o
		n.WriteFile("weir.conf", strings.Replace(string(o.LocalConfig()), "stderr", "error.log", 1))
		n.Launch()
	}
}
