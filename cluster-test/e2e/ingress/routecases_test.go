package ingress

import "fmt"

func pathCases() []routeCase {
	return []routeCase{
		{
			name: "path types",
			ingresses: []string{
				"path: /exact ;; type: Exact", "path: /a", "path: /a ;; type: Exact ;; service: other", "path: /b", "path: /slash/",
				"path: /specific ;; type: ImplementationSpecific", "path: /moved/ ;; permanent-redirect: /b",
			},
			checks: []string{
				"/exact", fromWeb, "/exact/", notFound, "/Exact", notFound, "/a", fromOther, "/a/", fromWeb, "/a/x", fromWeb, "/ab", notFound,
				"/b", fromWeb, "/x/../%62//y", fromWeb, "/slash/x", fromWeb, "/slash", `\A301 && ^< Location: http://HOST/slash/$`,
				"/moved", "^< Location: http://HOST/moved/$", "/specific", fromWeb, "/specific/x", fromWeb, "/specifics", notFound,
			},
		},
		{
			name:      "empty path and exact root",
			ingresses: []string{"type: Exact", "path:  ;; type: ImplementationSpecific ;; service: other"},
			checks:    []string{"/", fromWeb, "/anything", fromOther},
		},
		{
			name: "one Ingress makes all paths regular expressions",
			ingresses: []string{
				"path: /exact ;; type: Exact", "path: /b", regexPath + "/(b|c)/x ;; service: other", "path: /d.d ;; service: other",
				"path: /dxd", regexPath + "/id/[0-9]{3}$",
			},
			checks: []string{
				"/EXACTLY", fromWeb, "/bb", fromWeb, "/b/x", fromOther, "/b/y", fromWeb, "/dxd", fromWeb, "/dyd", fromOther,
				"/id/123", fromWeb, "/id/1234", notFound,
			},
		},
		{
			name:      "Prefix and Exact in regex mode",
			ingresses: []string{"path: /a", "path: /a ;; type: Exact ;; service: other", regexPath + "/z"},
			checks:    []string{"/a", fromOther, "/a/x", fromWeb},
		},
		{
			name:      "unusual path",
			ingresses: []string{"path: /a+b("},
			checks:    []string{"/a+b(", fromWeb},
			findings:  "^0 warning .*it is served",
		},
		{
			name:      "unusual path in regex mode",
			ingresses: []string{"path: /a+b(", "rewrite-target: /x ;; path: /y"},
			checks:    []string{"/a+b(", fromWeb, "/y", "^request: GET /x "},
			findings:  "^0 warning .*it is served",
		},
		{
			name: "the older Ingress wins",
			ingresses: []string{
				"path: /a ;; fallback: other ;; ssl-ciphers: ECDHE-ECDSA-AES256-GCM-SHA384",
				"path: /a ;; service: other ;; ssl-ciphers: ECDHE-ECDSA-AES128-GCM-SHA256",
			},
			checks:   []string{"/a", fromWeb, "/unmatched", fromOther, "https /a | tls12", "^cipher: .*AES_256"},
			findings: "^1 warning HOST/a: an older Ingress",
		},
		{
			name:      "backends without endpoints",
			ingresses: []string{"path: /missing ;; service: missing", "path: /empty ;; service: empty", "path: /port ;; service: web:81"},
			checks:    []string{"/missing", closed, "/empty", closed, "/port", closed},
			findings:  "^0 warning .*does not exist && !^1 && ^2 warning .*no TCP port 81",
		},
		{
			name: "target ports",
			ingresses: []string{
				"service: web:8080", "path: /named ;; service: ports:pod-http", "path: /vip ;; service: web:8080 ;; service-upstream: true",
				"path: /crossed ;; service: ports:8443",
			},
			checks:   []string{"/", fromWeb, "/named", fromOther, "/vip", "^pod: cluster-ip", "/crossed", fromOther},
			findings: "!^[01] && ^3 different .*earlier port 443",
		},
	}
}

func hostCases() []routeCase {
	return []routeCase{
		{
			name: "aliases and wildcard hosts",
			ingresses: []string{
				"server-alias: real.HOST, alias.HOST", "host: real.HOST ;; service: other ;; path: /r",
				"host: *.HOST ;; service: other ;; upstream-vhost: $subdomain.test",
			},
			checks: []string{
				"/ | Host: alias.HOST", fromWeb, "/r | Host: real.HOST", fromOther, "/ | Host: real.HOST", notFound,
				"/ | Host: x.HOST", "^pod: other && ^> Host: x.test$", "/ | Host: y.x.HOST", notFound,
			},
			findings: "^0 warning server-alias: real.HOST is already && !^[12]",
		},
		{
			name:      "all forms of aliases",
			ingresses: []string{`server-alias: *.a.HOST, ~^n\d+\.HOST$, .dot.HOST, HOST.*, not valid, ~(`},
			checks: []string{
				"/ | Host: q.p.a.HOST", fromWeb, "/ | Host: a.HOST", notFound, "/ | Host: n12.HOST", fromWeb, "/ | Host: nx.HOST", notFound,
				"/ | Host: dot.HOST", fromWeb, "/ | Host: b.a.dot.HOST", fromWeb, "/ | Host: HOST.example", fromWeb, "/", fromWeb,
			},
			findings: `"not valid" is left out && "~\(" is left out`,
		},
		{
			name: "an alias displaces no wildcard host",
			ingresses: []string{
				"server-alias: *.HOST", `host: *.first.HOST ;; server-alias: ~\.HOST$, ~^more-HOST$`, "host: *.apps.HOST ;; service: other",
			},
			checks: []string{"/ | Host: x.apps.HOST", fromOther, "/ | Host: y.x.apps.HOST", fromWeb, "/ | Host: more-HOST", fromWeb},
		},
		{
			name:      "certificate of an unlisted host",
			ingresses: []string{"tls: wildcard ;; tls-host: elsewhere.test", "host: plain.HOST"},
			checks: []string{
				"https /", "^certificate: wildcard", "/", `\A308`, "https / | Host: plain.HOST", "^certificate: default && ^pod: web",
				"/ | Host: plain.HOST", fromWeb,
			},
		},
		{
			name:      "unusable certificates",
			ingresses: []string{"tls: missing", "host: a.HOST ;; tls: wildcard", "host: b.HOST ;; tls: passwords"},
			checks: []string{
				"/", `\A308`, "https /", "^certificate: default", "https / | Host: a.HOST", "^certificate: default",
				"https / | Host: b.HOST", "^certificate: default",
			},
			findings: "^0 .*does not exist && ^1 .*does not cover && ^2 .*no matching certificate",
		},
		{
			name:      "certificate of a newer Ingress",
			ingresses: []string{"tls: missing", "path: /a ;; tls: wildcard"},
			checks:    []string{"https /", "^certificate: wildcard"},
			findings:  "^1 different HOST: its certificate",
		},
		{
			name: "certificate of a wildcard host",
			ingresses: []string{
				"host: *.apps.test ;; tls: apps", "host: own.apps.test ;; service: other",
				"namespace: tenant ;; host: tenant.apps.test ;; temporal-redirect: /x",
			},
			checks: []string{
				"https / | Host: own.apps.test", "^certificate: apps && ^pod: other", "/ | Host: own.apps.test", `\A308`,
				"https / | Host: tenant.apps.test", "^certificate: default",
			},
			findings: "!^[01] && ^2 different .*another namespace",
		},
		{
			name:      "alias within the certificate",
			ingresses: []string{"tls: wildcard ;; server-alias: alias-HOST"},
			checks:    []string{"https / | Host: alias-HOST", "^certificate: wildcard"},
		},
		{
			name:      "alias outside the certificate",
			ingresses: []string{"tls: wildcard ;; server-alias: alias.HOST"},
			findings:  "^0 different server-alias",
		},
	}
}

func unmatchedCases() []routeCase {
	return []routeCase{
		{
			name:      "unmatched paths need the authentication of the first Ingress",
			ingresses: []string{"path: /a ;; auth-url: AUTH ;; auth-signin: https://login.test/ ;; custom-headers: headers ;; enable-cors: true"},
			checks:    []string{"/", `\A302`, "/ | Authorization: good", `\A404 && ^< X-Extra && Allow-Origin`, "OPTIONS /", `\A204`},
			findings:  "!warning",
		},
		{
			name:      "unmatched paths have its source ranges",
			ingresses: []string{"path: /a ;; allowlist-source-range: 192.0.2.1", "path: /b"},
			checks:    []string{"/", `\A403`, "/b", fromWeb},
		},
		{
			name:      "unmatched paths have its redirect",
			ingresses: []string{"path: /a ;; permanent-redirect: https://new.test/"},
			checks:    []string{"/", `\A301`},
		},
		{
			name:      "unmatched paths have its redirect to HTTPS",
			ingresses: []string{"path: /a ;; tls: wildcard ;; rewrite-target: /x", "path: /b ;; ssl-redirect: false"},
			checks:    []string{"/", `\A308`, "https /", notFound, "/b", fromWeb},
		},
		{
			name:      "unmatched paths have its snippet",
			ingresses: []string{"path: /a ;; configuration-snippet: rewrite ^/old$ /a permanent;"},
			checks:    []string{"/old", `\A301`, "/", notFound},
			findings:  "!warning",
		},
		{
			name:      "unmatched paths have nothing of a newer Ingress",
			ingresses: []string{"path: /a ;; default-backend: other ;; custom-http-errors: 404", "path: /b ;; fallback: other" + withPassword},
			checks:    []string{"/", `\A404 && !pod`},
		},
		{
			name:      "the default backend gets rewritten paths",
			ingresses: []string{"path: /a ;; rewrite-target: /x ;; fallback: other"},
			checks:    []string{"/b", "^pod: other && ^request: GET /x"},
		},
	}
}

func orderCases() []routeCase {
	return []routeCase{
		{
			name:      "preflight precedes the redirect to HTTPS, and that authentication",
			ingresses: []string{"tls: wildcard ;; enable-cors: true" + withPassword},
			checks:    []string{"OPTIONS /", `\A204`, "/", `\A308 && Allow-Origin: \*`, "https /", `\A401 && Allow-Origin: \*`},
		},
		{
			name:      "the redirect to HTTPS has the headers of its path",
			ingresses: []string{"tls: wildcard ;; enable-cors: true ;; cors-allow-origin: https://a.test ;; custom-headers: headers"},
			checks: []string{
				"/ | Origin: https://a.test", `\A308 && Allow-Origin: https://a.test && X-Extra`,
				"/ | Origin: https://b.test", `\A308 && !Allow-Origin`,
			},
			findings: "!warning",
		},
		{
			name: "other redirects precede that to HTTPS",
			ingresses: []string{
				"tls: wildcard ;; permanent-redirect: https://new.test/ ;; app-root: /start",
				"path: /url ;; rewrite-target: https://url.test/", "path: /snippet ;; configuration-snippet: return 418;",
			},
			checks: []string{
				"/", "Location: http://HOST/start", "/a", "Location: https://new.test/", "/url", "Location: https://url.test/",
				"/snippet", `\A418`,
			},
			findings: "!warning",
		},
		{
			name:      "break does not skip the redirect to HTTPS",
			ingresses: []string{"tls: wildcard ;; configuration-snippet: if ($uri) { rewrite ^ /x break; }", "path: /a ;; rewrite-target: /y"},
			checks:    []string{"/", `\A308`, "/a", `\A308`, "https /", "^request: GET /x "},
			findings:  "!warning",
		},
		{
			name:      "custom headers override a snippet",
			ingresses: []string{`custom-headers: headers ;; configuration-snippet: more_set_headers "X-Extra: snippet";`},
			checks:    []string{"/", "^< X-Extra: from"},
			findings:  "!warning",
		},
		{
			name:      "the subject is checked in the locations of a snippet",
			ingresses: []string{"auth-tls-secret: ca ;; auth-tls-match-cn: CN=bob ;; path: /a ;; server-snippet: location /s { return 200; }"},
			checks:    []string{"https /s | cert: ann", `\A403`, "https / | cert: ann", `\A403`},
			findings:  "!warning",
		},
		{
			name:      "a path as the error page for client certificates",
			ingresses: []string{"auth-tls-secret: ca ;; auth-tls-error-page: /help ;; auth-tls-verify-depth: 0"},
			checks:    []string{"https /a", "^request: GET /help ", "https /a | cert: ann", "^request: GET /a "},
		},
		{
			name:      "a named location as the error page for client certificates",
			ingresses: []string{"auth-tls-secret: ca ;; auth-tls-error-page: @help ;; server-snippet: location @help { return 418; }"},
			checks:    []string{"https /", `\A418`},
			findings:  "!ignored",
		},
		{
			name:      "redirects name the port of the Service",
			ingresses: []string{"tls: wildcard ;; use-port-in-redirects: true", "path: /dir/ ;; use-port-in-redirects: true"},
			checks:    []string{"/a", "Location: https://HOST:443/a$", "https /dir", "Location: https://HOST/dir/$"},
		},
	}
}

// repeated returns enough numbered entries for a list that locations share.
func repeated(format string) (text string) {
	for i := range 20 {
		text += fmt.Sprintf(format, i)
	}
	return text
}

func listCases() []routeCase {
	return []routeCase{
		{
			name: "invalid origins are left out",
			ingresses: []string{
				"enable-cors: true ;; cors-allow-origin: a.test, https://b.test, ,tauri://localhost",
				"path: /none ;; enable-cors: true ;; cors-allow-origin: $http_origin",
				"path: /all ;; enable-cors: true ;; cors-allow-origin: *, a.test",
			},
			checks: []string{
				"/ | Origin: https://b.test", "Allow-Origin: https://b.test", "/ | Origin: tauri://localhost", "Allow-Origin: tauri",
				"/ | Origin: a.test", "^pod: web && !Allow-Origin", "/none | Origin: https://a.test", "^pod: web && !Allow-Origin",
				"/all", `Allow-Origin: \*`,
			},
			findings: `^0 warning .*"a.test" is left out && ^1 warning && !closed`,
		},
		{
			name:      "long list of origins",
			ingresses: []string{"enable-cors: true ;; cors-allow-origin: " + repeated("https://o%d.test,")},
			checks: []string{
				"OPTIONS / | Origin: https://o19.test", `\A204 && Allow-Origin: https://o19.test`,
				"/ | Origin: https://o20.test", "^pod: web && !Allow-Origin",
			},
		},
		{
			name: "long lists of networks",
			ingresses: []string{
				"path: /in ;; allowlist-source-range: SUBNET," + repeated("192.0.2.%d,"),
				"path: /out ;; allowlist-source-range: " + repeated("192.0.2.%d,") + withPassword,
				"path: /denied ;; allowlist-source-range: SUBNET ;; denylist-source-range: CLIENT," + repeated("192.0.2.%d,"),
				"path: /any ;; satisfy: any ;; allowlist-source-range: CLIENT," + repeated("192.0.2.%d,") + withPassword,
				"path: /snippet ;; configuration-snippet: " + repeated("deny 192.0.2.%d;") + "allow CLIENT; deny SUBNET;" + repeated("deny ::%d;"),
				"host: s.HOST ;; server-snippet: deny CLIENT;" + repeated("deny 192.0.2.%d;"),
			},
			checks: []string{
				"/in", fromWeb, "/out", `\A403`, "/denied", `\A403`, "/any", fromWeb, "/snippet", fromWeb, "/ | Host: s.HOST", `\A403`,
			},
			findings: "!closed",
		},
		{
			name: "long lists of networks with passthrough",
			ingresses: []string{
				"ssl-passthrough: true ;; service: web:443 ;; allowlist-source-range: CLIENT," + repeated("192.0.2.%d,"),
				"host: out.HOST ;; ssl-passthrough: true ;; service: web:443 ;; allowlist-source-range: " + repeated("192.0.2.%d,"),
			},
			checks:   []string{"https /", "^certificate: backend", "https / | Host: out.HOST", `\Aerror`},
			findings: "!closed",
		},
	}
}

func canaryRouteCases() []routeCase {
	return []routeCase{
		{
			name:      "canary without endpoints",
			ingresses: []string{"path: /", "canary: true ;; canary-weight: 100 ;; service: empty"},
			checks:    []string{"/", fromWeb},
		},
		{
			name:      "canary without a primary",
			ingresses: []string{"path: /a", "canary: true ;; canary-weight: 100 ;; service: other"},
			checks:    []string{"/", notFound},
			findings:  "^1 warning .*no other Ingress",
		},
		{
			name:      "canary of a default backend",
			ingresses: []string{"path: /a ;; service: empty ;; fallback: web", "canary: true ;; canary-by-cookie: Try-It ;; service: other"},
			checks:    []string{"/", fromWeb, "/ | Cookie: Try-It=always", fromOther},
		},
		{
			name:      "canary of one path type",
			ingresses: []string{"path: /a ;; type: Exact", "path: /a", "path: /a ;; canary: true ;; canary-weight: 100 ;; service: other"},
			checks:    []string{"/a", fromWeb, "/a/x", fromOther},
			findings:  "^2 different .*only on its own paths && !pathType",
		},
		{
			name: "canary that ingress-nginx would not attach",
			ingresses: []string{
				"type: Exact ;; affinity: cookie", "path: /o ;; service: other", "canary: true ;; canary-weight: 100 ;; service: other",
			},
			checks:   []string{"/", fromOther},
			findings: "^2 .*pathType && ^2 .*ordinary Ingress && !SIDE",
		},
		{
			name: "canaries that copy the paths of each other",
			ingresses: []string{
				"path: /one", "path: /two",
				"path: /one ;; canary-weight: 100" + asCanary, "path: /two ;; canary: true ;; canary-weight: 100",
				"path: /one ;; canary: true ;; canary-weight: 100", "path: /two ;; canary-weight: 100" + asCanary,
			},
			checks: []string{"/one", fromOther, "/two", fromOther},
		},
		{
			name:      "canary that names the port of its primary differently",
			ingresses: []string{"path: /", "canary: true ;; canary-weight: 100 ;; service: web:http", "canary-weight: 100" + asCanary},
			checks:    []string{"/", fromOther},
		},
		{
			name:      "canary on another port of the same Service",
			ingresses: []string{"path: /", "canary: true ;; service: web:https", "canary-weight: 100" + asCanary},
			checks:    []string{"/", fromWeb},
			findings:  "^2 warning .*older canary",
		},
		{
			name: "legacy canary with a cookie of its own",
			ingresses: []string{
				"path: /",
				"canary: true ;; canary-by-header: X-Try ;; service: other ;; affinity: cookie ;; affinity-canary-behavior: legacy",
			},
			checks:   []string{"/", "^pod: web && !Set-Cookie", "/ | X-Try: always", "^pod: other && Set-Cookie"},
			findings: "!warning",
		},
	}
}

func differenceCases() []routeCase {
	return []routeCase{
		{
			name:      "values that ingress-nginx discards",
			ingresses: []string{"rewrite-target: /x?a=b", "path: /b ;; rewrite-target: /$1", "path: /c ;; upstream-vhost: $host:$server_port"},
			findings:  "^0 different rewrite-target && !^1 && ^2 different .*port of the pod",
		},
		{
			name: "TLS to backends",
			ingresses: []string{
				"proxy-ssl-secret: ca ;; backend-protocol: HTTPS", "path: /a ;; backend-protocol: HTTPS ;; proxy-ssl-name: a.test",
				"path: /b",
				"path: /c ;; backend-protocol: GRPCS ;; proxy-ssl-secret: ca ;; configuration-snippet: grpc_ssl_name a; grpc_ssl_server_name on;",
			},
			findings: "!^[02] && ^1 .*repeat them && ^1 .*even without && ^3 .*gRPC too && !closed",
		},
		{
			name:      "errors without a default backend",
			ingresses: []string{"custom-http-errors: 415"},
			checks:    []string{"/ | X-Echo-Status: 415", `\A415 && !pod`},
			findings:  "^0 different custom-http-errors",
		},
		{
			name:      "conflicting balancing",
			ingresses: []string{"affinity: cookie", "path: /a ;; affinity: cookie ;; session-cookie-name: own", "path: /b ;; upstream-hash-by: $uri"},
			checks:    []string{"/a", "Set-Cookie: own="},
			findings:  "^1 .*its own cookie && ^2 .*selects the pod itself && ^2 .*its own balancing",
		},
		{
			name:      "default backend of one Ingress with shared affinity",
			ingresses: []string{"service: empty ;; affinity: cookie", "service: empty ;; path: /page ;; default-backend: other"},
			checks:    []string{"/", `\A503 && !pod`, "/page", `\A503 && ^pod: other`},
			findings:  "!^1",
		},
	}
}
