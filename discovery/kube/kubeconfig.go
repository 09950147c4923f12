package kube

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weir-lb/weir/config"
)

// Server is the address of an API server and the credentials for it, as discovery.NewKubernetesAPI takes them.
type Server struct {
	Provider   *config.DiscoveryProvider
	PathPrefix string
	ReadFile   func(name string) ([]byte, error)
}

type kubeconfig struct {
	CurrentContext string `yaml:"current-context"`
	Contexts       []kubeconfigEntry
	Clusters       []kubeconfigEntry
	Users          []kubeconfigEntry
}

// kubeconfigEntry is a named context, cluster or user.
type kubeconfigEntry struct {
	Name    string
	Context struct{ Cluster, User string }
	Cluster struct {
		Server     string
		CAFile     string `yaml:"certificate-authority"`
		CAData     string `yaml:"certificate-authority-data"`
		ServerName string `yaml:"tls-server-name"`
		IsInsecure bool   `yaml:"insecure-skip-tls-verify"`
		ProxyURL   string `yaml:"proxy-url"`
	}
	User struct {
		Token           string
		TokenFile       string `yaml:"tokenFile"`
		CertificateFile string `yaml:"client-certificate"`
		CertificateData string `yaml:"client-certificate-data"`
		KeyFile         string `yaml:"client-key"`
		KeyData         string `yaml:"client-key-data"`
		Exec            *credentialPlugin
		AuthProvider    any `yaml:"auth-provider"`
	}

	dir string // of the file, for relative names
}

// KubeconfigFiles returns the existing files that kubectl would read.
func KubeconfigFiles() []string {
	files := filepath.SplitList(os.Getenv("KUBECONFIG"))
	if home, err := os.UserHomeDir(); len(files) == 0 && err == nil {
		files = []string{filepath.Join(home, ".kube", "config")}
	}
	return slices.DeleteFunc(files, func(name string) bool {
		_, err := os.Stat(name)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// ReadKubeconfig returns the server of a context, or of the current one if that is empty. The first file that has a name decides.
func ReadKubeconfig(files []string, context string) (*Server, error) {
	var all kubeconfig
	for _, name := range files {
		text, err := config.ReadFile(name)
		var file kubeconfig
		if err == nil {
			err = yaml.Unmarshal(text, &file)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the kubeconfig file %q: %w", name, err)
		}
		for _, entries := range [][]kubeconfigEntry{file.Clusters, file.Users} {
			for i := range entries {
				entries[i].dir = filepath.Dir(name)
			}
		}
		context = cmp.Or(context, file.CurrentContext)
		all.Contexts = append(all.Contexts, file.Contexts...)
		all.Clusters = append(all.Clusters, file.Clusters...)
		all.Users = append(all.Users, file.Users...)
	}
	names := findEntry(all.Contexts, context).Context
	cluster := findEntry(all.Clusters, names.Cluster)
	if cluster.Cluster.Server == "" {
		return nil, fmt.Errorf("the kubeconfig has no context %q with a server", context)
	}
	server, err := newServer(cluster, findEntry(all.Users, names.User))
	if err != nil {
		return nil, fmt.Errorf("context %q of the kubeconfig: %w", context, err)
	}
	return server, nil
}

// findEntry returns an empty entry if the name is missing.
func findEntry(list []kubeconfigEntry, name string) *kubeconfigEntry {
	if i := slices.IndexFunc(list, func(e kubeconfigEntry) bool { return e.Name == name }); i >= 0 {
		return &list[i]
	}
	return &kubeconfigEntry{}
}

const requestTimeout = 30 * time.Second

func newServer(cluster, user *kubeconfigEntry) (*Server, error) {
	c := &cluster.Cluster
	u := &user.User
	address, err := url.Parse(c.Server)
	switch {
	case err != nil || (address.Scheme != "https" && address.Scheme != "http"):
		return nil, fmt.Errorf("the server %.100q is not an HTTP or HTTPS URL", c.Server)
	case c.IsInsecure || c.ProxyURL != "" || u.AuthProvider != nil:
		return nil, errors.New(`"insecure-skip-tls-verify", "proxy-url" and "auth-provider" are not supported; pass the output of "kubectl get -o yaml"`)
	}
	files := inlineFiles{}
	p := &config.DiscoveryProvider{
		Kind:               config.Kubernetes,
		TLS:                address.Scheme == "https",
		ServerName:         c.ServerName,
		Timeout:            requestTimeout,
		TrustedCertificate: files.choose("certificate-authority-data", c.CAData, cluster.dir, c.CAFile),
		Certificate:        files.choose("client-certificate-data", u.CertificateData, user.dir, u.CertificateFile),
		CertificateKey:     files.choose("client-key-data", u.KeyData, user.dir, u.KeyFile),
		TokenFile:          files.choose("token", base64.StdEncoding.EncodeToString([]byte(u.Token)), user.dir, u.TokenFile),
	}
	p.Address = net.JoinHostPort(address.Hostname(), cmp.Or(address.Port(), map[bool]string{false: "80", true: "443"}[p.TLS]))
	if u.Exec != nil {
		if err := u.Exec.supply(p, files, user.dir); err != nil {
			return nil, err
		}
	}
	return &Server{Provider: p, PathPrefix: strings.TrimSuffix(address.Path, "/"), ReadFile: files.read}, nil
}

// inlineFiles holds the credentials that are not in files of their own, under names that stand in for files.
type inlineFiles map[string]func() ([]byte, error)

// choose returns the name under which read finds data, which is in base64, or else the path of file, which may be empty.
func (f inlineFiles) choose(name, data, dir, file string) string {
	switch {
	case data != "":
		f[name] = func() ([]byte, error) { return base64.StdEncoding.DecodeString(data) }
		return name
	case file == "" || filepath.IsAbs(file):
		return file
	}
	return dir + "/" + file
}

func (f inlineFiles) read(name string) ([]byte, error) {
	if get := f[name]; get != nil {
		return get()
	}
	return config.ReadFile(name)
}
