package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/node/ingress"
	"github.com/weir-lb/weir/node/ingress/ingresscontroller"
)

// ingressFlags is the command line of `weir ingress`. Where ingress-nginx has the same option, it has that name.
type ingressFlags struct {
	ingresscontroller.Options
	ingressNginxFlags
	kubeconfig, context string
	globals             string
	namespace           string // of the objects in files that name none
	output              string
	args                []string
}

func newIngressFlags() (*ingressFlags, *flag.FlagSet) {
	f := &ingressFlags{Options: ingresscontroller.Options{Options: ingress.DefaultOptions()}}
	set := flag.NewFlagSet("weir ingress", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	text := func(at *string, name, usage string) { set.StringVar(at, name, *at, usage) }
	number := func(at *int, name, usage string) { set.IntVar(at, name, *at, usage) }
	object := func(at *kube.Ref, name, usage string) {
		set.Func(name, usage, func(value string) (err error) {
			*at, err = kube.ParseRef(value)
			return err
		})
	}
	list := func(at *[]string, name, usage string) {
		set.Func(name, usage, func(value string) error {
			*at = append(*at, strings.FieldsFunc(value, func(c rune) bool { return c == ',' || c == ' ' })...)
			return nil
		})
	}
	text(&f.ControllerClass, "controller-class", "Serve the IngressClasses with this controller `NAME`")
	text(&f.ClassAnnotation, "ingress-class", "Serve the Ingresses whose annotation kubernetes.io/ingress.class is `NAME`")
	set.BoolVar(&f.ServeWithoutClass, "watch-ingress-without-class", false, "Serve the Ingresses that have no class")
	list(&f.Namespaces, "watch-namespace", "Serve only the namespaces in `LIST`, separated by commas")
	text(&f.AnnotationPrefix, "annotations-prefix", "`PREFIX` of the annotations")
	set.BoolVar(&f.ExclusiveHosts, "exclusive-hosts", false, "Reserve each host for the namespace of its oldest Ingress")
	set.BoolVar(&f.SSLPassthrough, "enable-ssl-passthrough", false, "Allow the annotation ssl-passthrough")
	object(&f.ConfigMap, "configmap", "ConfigMap with the settings, as `NS/NAME`")
	object(&f.TCPServices, "tcp-services-configmap", "ConfigMap with TCP ports, as `NS/NAME`")
	object(&f.UDPServices, "udp-services-configmap", "ConfigMap with UDP ports, as `NS/NAME`")
	object(&f.DefaultCertificate, "default-ssl-certificate", "Secret for hosts without a certificate, as `NS/NAME`")
	object(&f.DefaultBackend, "default-backend-service", "Service for requests that match no path, as `NS/NAME`")
	set.BoolVar(&f.UpdateStatus, "update-status", true, "Write the status of Ingresses; use =false beside another controller")
	object(&f.PublishService, "publish-service", "Service whose addresses go into the status, as `NS/NAME`")
	list(&f.PublishAddresses, "publish-status-address", "`LIST` of addresses for the status instead")
	object(&f.Lease, "lease", "Lease that selects the replica which writes, as `NS/NAME`")
	number(&f.HTTPPort, "http-port", "`PORT` for HTTP")
	number(&f.HTTPSPort, "https-port", "`PORT` for HTTPS")
	number(&f.ServiceHTTPSPort, "service-https-port", "`PORT` at which clients reach HTTPS, for redirects; 0 for that of --https-port")
	number(&f.StatusPort, "healthz-port", "`PORT` for /healthz, /livez and /metrics")
	number(&f.DashboardPort, "dashboard-port", "`PORT` on 127.0.0.1 for the dashboard and the read-only API; 0 for none")
	number(&f.InternalHTTPSPort, "ssl-passthrough-proxy-port", "`PORT` on 127.0.0.1 for HTTPS behind passthrough")
	text(&f.RunDir, "run-dir", "`DIR` for weir.conf, the control socket and temporary files")
	text(&f.LogLevel, "log-level", "`LEVEL` of the error log")
	set.DurationVar(&f.ShutdownDelay, "shutdown-delay", f.ShutdownDelay, "`TIME` to keep accepting clients after SIGTERM")
	text(&f.Cluster.Join, "cluster-join", "Form a weir cluster with the replicas at this DNS `NAME`")
	text(&f.Cluster.Address, "cluster-address", "`IP` at which the others reach this replica")
	number(&f.Cluster.Expect, "cluster-expect", "`NUMBER` of replicas that start the cluster")
	text(&f.Cluster.SecretFile, "cluster-secret", "`FILE` with the cluster secret")
	object(&f.Cluster.StatefulSet, "cluster-statefulset", "StatefulSet whose pods are the members, as `NS/NAME`")
	text(&f.Cluster.DataDir, "cluster-data", "Data `DIR` of the cluster")
	f.addIngressNginxFlags(set)
	text(&f.globals, "g", "`DIRECTIVES` to add to the main context")
	text(&f.kubeconfig, "kubeconfig", "Kubeconfig `FILE` (default: the pod's service account; for check and render, first kubectl's)")
	text(&f.context, "context", "`NAME` of the context in it")
	f.namespace = "default"
	text(&f.namespace, "namespace", "For files: `NAME` of the namespace of objects that have none")
	text(&f.output, "o", "For check: `json` prints the result as JSON")
	addIngressMetricsFlags(set, &f.Metrics)
	return f, set
}

// parseIngressFlags accepts options before, between and after the arguments.
func parseIngressFlags(args []string) (*ingressFlags, error) {
	f, set := newIngressFlags()
	f.acceptUnsupportedOptions(set)
	acceptSwitchValues(set)
	for len(args) > 0 {
		if err := set.Parse(args); err != nil {
			if name, isUnknown := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); isUnknown {
				return nil, fmt.Errorf("unknown option %q%s", optionName(name), didYouMean(optionName(name), ingressOptionNames()))
			}
			return nil, err
		}
		args = set.Args()
		if len(args) > 0 {
			f.args = append(f.args, args[0])
			args = args[1:]
		}
	}
	isInvalid := func(name string) bool { return !kube.IsName(name) }
	switch {
	case f.output != "" && f.output != "json":
		return nil, errors.New(`the only value of -o is "json"`)
	case slices.ContainsFunc(f.Namespaces, isInvalid) || isInvalid(f.namespace):
		return nil, errors.New("--watch-namespace or --namespace has an invalid name")
	case f.Cluster.Join != "" && f.Cluster.SecretFile == "" && f.Cluster.StatefulSet.Name == "":
		return nil, errors.New("--cluster-join needs --cluster-secret or --cluster-statefulset")
	case f.Cluster.Join == "" && f.Cluster.StatefulSet.Name != "":
		return nil, errors.New("--cluster-statefulset needs --cluster-join")
	}
	return f, checkIngressMetricsFlags(&f.Metrics)
}

func optionName(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

func ingressOptionNames() (names []string) {
	_, set := newIngressFlags()
	set.VisitAll(func(o *flag.Flag) { names = append(names, optionName(o.Name)) })
	return names
}

// ingressOptionsHelp describes the options of `weir ingress`.
func ingressOptionsHelp() (list [][2]string) {
	_, set := newIngressFlags()
	set.VisitAll(func(o *flag.Flag) {
		argument, usage := flag.UnquoteUsage(o)
		if o.DefValue != "" && o.DefValue != "false" {
			usage += " (default: " + o.DefValue + ")"
		}
		list = append(list, [2]string{strings.TrimSpace(optionName(o.Name) + " " + argument), usage})
	})
	return list
}
