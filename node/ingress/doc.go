// Package ingress translates Kubernetes Ingresses into http and stream blocks that behave as ingress-nginx does. It does no I/O;
// package ingresscontroller supplies the objects.
//
// A Translator (translator.go) works in three steps:
//
//	1  settings  settings.go reads the controller's ConfigMap, and http.go turns it into the defaults of the http block.
//	             keyfault.go leaves out the parts that fail
//	2  parse     ingress.go turns one Ingress into routes and a policy: the directives of its annotations, which annotation.go
//	             lists. Each feature has a file. The result is compiled alone, and cached until one of its objects changes
//	3  merge     merge.go groups the routes by host, and server.go, location.go and upstream.go build the blocks.
//	             serviceport.go shares affinity between the routes to a Service, canaryaffinity.go extends it to its canaries,
//	             and fallback.go adds a route for unmatched paths
//
// A route (route.go) names no Ingress field, so routes of another API can join them in step 3.
//
// # Safety
//
// The authors of Ingresses are not trusted. Directives are built as data (directives.go), so a value is always one argument. Its
// syntax (syntax.go) decides whether "$" starts a variable. Snippets are parsed alone, against a list (snippet.go). Names that
// begin with "k8s_" are the translation's own, and no value may use them. lookup.go finds objects only in the Ingress's namespace,
// destination.go keeps requests away from local addresses, and config.LoadGenerated allows no file of the host. size.go
// limits what an Ingress costs, and permission.go has the keys that lift restrictions.
//
// A faulty annotation is ignored with a warning, unless it is an access rule. Then the Ingress is closed: its paths return 503, so
// that their requests do not fall to another route. closed.go has what remains of it, and ownership.go keeps namespaces apart.
package ingress
