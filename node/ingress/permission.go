package ingress

// The keys with which the administrator lifts a restriction on the authors of Ingresses.
const (
	crossNamespaceKey = "allow-cross-namespace-resources"
	snippetProxyKey   = "allow-snippet-proxy-pass"
)

func permissionKeys() []setting {
	return []setting{
		{
			name: crossNamespaceKey, syntax: boolean,
			summary: "Lets annotations name the Secrets and ConfigMaps of other namespaces, and hosts use their wildcard certificates",
		},
		{name: snippetProxyKey, syntax: boolean, summary: "Allows `proxy_pass` in snippets, except to loopback and link-local addresses"},
	}
}

// mayUseNamespace reports whether the Ingress may use the Secrets and ConfigMaps of a namespace.
func (in *ingress) mayUseNamespace(namespace string) bool {
	return namespace == in.ref.Namespace || in.settings.values[crossNamespaceKey].isTrue()
}
