package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weir-lb/weir/cmd/internal/resolvconf"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/process/privsep"
)

const ingressArguments = "[check|render] [FILE]... [OPTION]..."

// runIngress implements `weir ingress`, with and without a subcommand.
func (p *Program) runIngress(args []string) int {
	f, err := parseIngressFlags(args)
	if err != nil {
		fmt.Fprintf(p.Stderr, "weir: %s; see \"weir help ingress\"\n", escapeUnprintable(err.Error()))
		return exitUsage
	}
	f.NameServers = resolvconf.NameServers(resolvconf.SystemFile)
	f.SearchDomains, f.NDots = resolvconf.Search(resolvconf.SystemFile)
	code := 0
	f.applyIngressNginxFlags(p.Stderr)
	switch {
	case len(f.args) == 0:
		code, err = p.serveIngresses(f)
	case f.args[0] == "check":
		code, err = checkIngresses(f, p.Stdout)
	case f.args[0] == "render":
		err = renderIngresses(f, p.Stdout, p.Stderr)
	default:
		fmt.Fprintf(p.Stderr, "weir: unknown command %q; usage: weir ingress %s\n", f.args[0], ingressArguments)
		return exitUsage
	}
	if err != nil {
		fmt.Fprintf(p.Stderr, "weir: %s\n", escapeUnprintable(err.Error()))
		return 1
	}
	return code
}

// connect sets f.API. Without --kubeconfig it uses files, and without those the pod's service account.
func (f *ingressFlags) connect(files []string) error {
	if f.kubeconfig != "" {
		files = []string{f.kubeconfig}
	}
	if len(files) == 0 {
		if os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
			return errors.New("found neither a kubeconfig file nor the environment of a pod; pass --kubeconfig, or files to check and render")
		}
		f.API = discovery.NewKubernetesAPI(config.InClusterProvider(), "", config.ReadFile)
		return nil
	}
	server, err := kube.ReadKubeconfig(files, f.context)
	if err != nil {
		return err
	}
	f.APIServer = "http://" + server.Provider.Address
	if server.Provider.TLS {
		f.APIServer = "https://" + server.Provider.Address
	}
	f.API = discovery.NewKubernetesAPI(server.Provider, server.PathPrefix, server.ReadFile)
	return nil
}

// serveIngresses runs the controller. It writes a configuration file, through which the other commands find the node.
func (p *Program) serveIngresses(f *ingressFlags) (code int, err error) {
	if err := f.connect(nil); err != nil {
		return 0, err
	}
	f.Identity, err = os.Hostname()
	if err != nil {
		return 0, err
	}
	f.Identity = cmp.Or(os.Getenv("POD_NAME"), f.Identity) // with hostNetwork, the host name is the machine's
	if f.Cluster.StatefulSet.Name != "" {
		f.Cluster.Node = f.Identity
	}
	f.Identity += fmt.Sprint("_", os.Getpid())
	f.RunDir, err = filepath.Abs(f.RunDir)
	if err == nil {
		err = privsep.MakePrivateDir(f.RunDir)
	}
	file := filepath.Join(f.RunDir, "weir.conf")
	if err == nil {
		err = os.WriteFile(file, append(f.LocalConfig(), f.globals+"\n"...), 0o644)
	}
	if err != nil {
		return 0, fmt.Errorf("%w; name a writable directory with --run-dir", err)
	}
	o := (&nginxFlags{configFile: file, prefix: f.RunDir, errorLog: node.StderrLogName}).toNodeOptions(p)
	o.Ingress = &f.Options
	return p.serve(o), nil
}
