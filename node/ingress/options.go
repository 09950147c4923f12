package ingress

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/discovery/kube"
	machine "github.com/weir-lb/weir/internal/host"
)

// Options holds the settings of the controller that are fixed at startup.
type Options struct {
	ControllerClass   string   // the spec.controller of the IngressClasses to serve
	ClassAnnotation   string   // the value of the annotation kubernetes.io/ingress.class to serve
	ServeWithoutClass bool     // serve Ingresses that name no class
	Namespaces        []string // of the Ingresses to serve; empty for all
	AnnotationPrefix  string
	ExclusiveHosts    bool // a host belongs to the namespace of its oldest Ingress
	SSLPassthrough    bool

	ServeClassByName     bool // also serve the IngressClass whose name is ClassAnnotation
	DisableCatchAll      bool // skip the Ingresses with a defaultBackend
	DisableExternalNames bool // close the Ingresses that use an ExternalName Service
	DisableSyncEvents    bool
	GeoIPDatabases       map[string][]byte // by file name, such as GeoLite2-City.mmdb

	// These objects may be in any namespace. Each is zero if there is none.
	ConfigMap, TCPServices, UDPServices kube.Ref
	DefaultCertificate, DefaultBackend  kube.Ref

	HTTPPort, HTTPSPort int
	ServiceHTTPSPort    int // the port that clients see instead of HTTPSPort; 0 if it is the same
	StatusPort          int // probes and metrics
	DashboardPort       int // on the loopback address, with the API; 0 for none
	InternalHTTPSPort   int // on the loopback address, behind the port that SSLPassthrough shares

	RunDir        string   // for the local configuration file, the control socket and temporary files
	NameServers   []string // as the resolver directive takes them
	SearchDomains []string // of resolv.conf, for ExternalName Services
	NDots         int      // the option of resolv.conf
	APIServer     string   // URL for the discovery block; empty in a pod
	ShutdownDelay time.Duration
	LogLevel      string
	Cluster       ClusterOptions
	Host          machine.Host // the node sets it; zero for commands
}

// ClusterOptions makes the replicas a weir cluster, unless Join is empty.
type ClusterOptions struct {
	Join       string // a DNS name of all replicas
	Address    string // of this replica; detected if empty
	Expect     int
	SecretFile string
	DataDir    string

	Node        string   // the name of this replica; the host name if empty
	StatefulSet kube.Ref // whose pods are the members; may be zero. It replaces Expect, and makes SecretFile optional
}

// ProviderName is the name of the discovery block that the upstreams of Services refer to.
const ProviderName = "kubernetes"

// DefaultOptions returns the options of a controller without arguments.
func DefaultOptions() Options {
	return Options{
		ControllerClass:   "k8s.io/ingress-nginx",
		ClassAnnotation:   "nginx",
		AnnotationPrefix:  "nginx.ingress.kubernetes.io",
		HTTPPort:          8080,
		HTTPSPort:         8443,
		StatusPort:        10254,
		DashboardPort:     10255,
		InternalHTTPSPort: 8442,
		RunDir:            "/run/weir",
		ShutdownDelay:     10 * time.Second,
		LogLevel:          "notice",
		Cluster:           ClusterOptions{Expect: 3, DataDir: "/var/lib/weir"},
	}
}

func (o *Options) isClustered() bool { return o.Cluster.Join != "" }

// classAnnotation is the older way to name the class of an Ingress.
const classAnnotation = "kubernetes.io/ingress.class"

// ReadsAnnotation reports whether an annotation can change a translation.
func (o *Options) ReadsAnnotation(key string) bool {
	return key == classAnnotation || strings.HasPrefix(key, o.AnnotationPrefix+"/") || strings.HasPrefix(key, ownPrefix)
}
