package ingress

import (
	"fmt"
	"io"
	"strings"
	"time"
)

const (
	showAttempts = ` ;; configuration-snippet: more_set_headers "X-Attempts: $upstream_status";`
	toHTTPS      = " ;; backend-protocol: HTTPS ;; service: web:443"
	withCORS     = " ;; enable-cors: true"
	asCanary     = " ;; canary: true ;; service: other"
	cachedAuth   = " ;; auth-url: AUTH ;; auth-snippet: proxy_ignore_headers Set-Cookie;"
	annsRequest  = "/ | Authorization: Basic YW5uOnNlY3JldA=="
	traceID      = "4bf92f3577b34da6a3ce929d0e0e4736"

	errorRequest = `\A415 && ^pod: other && ^request: GET /\?b && > X-Code: 415 && > X-Format: a/b && > X-Original-Uri: /a\?b && ` +
		`> X-Namespace: app && > X-Ingress-Name: nginx && > X-Service-Name: web && > X-Service-Port: 80`
	authRequest = `^client body: 5 && ^client < Set-Cookie: session=1 && ^request: GET /auth && ^body: 0 && ^> Host: other.app.svc.cluster.local$ && ` +
		`^> X-Original-Url: http://HOST/a\?b && ^> X-Original-Method: POST && ^> X-Auth-Request-Redirect: /a\?b && ^> X-Real-Ip: CLIENT`
	defaultCORS = `Allow-Origin: \*$ && Allow-Credentials: true && Max-Age: 1728000 && Allow-Methods: GET, PUT, POST, DELETE, PATCH, OPTIONS$ && ` +
		`Allow-Headers: DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization$`
)

func twoAtOnce(s *virtualHost) string {
	first := make(chan string)
	go func() { first <- s.do("/ | X-Echo-Delay: 1s") }()
	return s.do("/ | X-Echo-Delay: 1s") + <-first
}

// afterGoodRequest returns the status of a request without credentials that has the cache key of one with them.
func afterGoodRequest(s *virtualHost) string {
	key := fmt.Sprint("/ | X-Key: ", time.Now().UnixNano())
	s.do(key + " | Authorization: good")
	return s.do(key)[:3]
}

// accessLog reports whether a request is logged by the time that a later one is. Both use one connection, which orders their log lines.
func accessLog(s *virtualHost) string {
	conn, err := s.proxy.client().dial(s.t.Context(), "tcp", s.proxy.listenAddr("http"))
	s.must(err)
	defer conn.Close()
	_, err = io.WriteString(conn, s.expand("GET /HOST HTTP/1.1\r\nHost: HOST\r\n\r\nGET /after-HOST HTTP/1.1\r\nHost: unknown.test\r\n\r\n"))
	s.must(err)
	s.await("/after-HOST", s.proxy.accessLog)
	if strings.Contains(s.proxy.accessLog(), "GET /"+s.host) {
		return "logged"
	}
	return ""
}

func exportedSpans(s *virtualHost) string {
	s.do("/")
	return s.proxy.recorded("other", "spans")
}

func routingCases() []annotationCase {
	return []annotationCase{
		{annotation: "use-regex: true ;; path: /a[0-9]+ ;; type: ImplementationSpecific", request: "/A12/x", want: "^request: GET /A12/x"},
		{annotation: "rewrite-target: /$2 ;; path: /app(/|$)(.*) ;; type: ImplementationSpecific", request: "/app/x?q=1", want: `^request: GET /x\?q=1 `},
		{annotation: "rewrite-target: / ;; path: /app", request: "/app/below", want: "^request: GET / "},
		{annotation: "x-forwarded-prefix: /app ;; rewrite-target: / ;; path: /app", request: "/app", want: "^> X-Forwarded-Prefix: /app$"},
		{annotation: "app-root: /start", request: "/", want: `\A302 && ^< Location: http://HOST/start$`},
		{annotation: "server-alias: a.HOST, *.b.HOST", request: "/ | Host: x.b.HOST", want: "^pod: web"},
		{annotation: "ssl-redirect: false ;; tls: wildcard", request: "/", want: `\A200`},
		{annotation: "force-ssl-redirect: true", request: "/a/ | Host: HOST:8080", want: `\A308 && ^< Location: https://HOST/a$`},
		{annotation: "preserve-trailing-slash: true ;; tls: wildcard", request: "/a/", want: "^< Location: https://HOST/a/$"},
		{annotation: "use-port-in-redirects: true ;; tls: wildcard", request: "/a", want: "^< Location: https://HOST:TLSPORT/a$"},
		{annotation: "relative-redirects: true ;; permanent-redirect: /new", request: "/", want: "^< Location: /new$"},
		{annotation: "from-to-www-redirect: true", request: "/a?b | Host: www.HOST", want: `\A308 && ^< Location: http://HOST/a\?b$`},
		{annotation: "permanent-redirect: https://new.test$request_uri", request: "/a", want: `\A301 && ^< Location: https://new.test/a$`},
		{annotation: "permanent-redirect-code: 308 ;; permanent-redirect: https://new.test", request: "/", want: `\A308`},
		{annotation: "temporal-redirect: https://new.test ;; service: missing", request: "/", want: `\A302 && ^< Location: https://new.test$`},
		{annotation: "temporal-redirect-code: 307 ;; temporal-redirect: https://new.test", request: "/", want: `\A307`},
	}
}

func backendCases() []annotationCase {
	return []annotationCase{
		{annotation: "backend-protocol: HTTPS ;; service: web:443", request: "/", want: "^tls: TLS"},
		{annotation: "backend-protocol: AUTO_HTTP ;; service: web:443", request: "https /", want: "^tls: TLS"},
		{annotation: "backend-protocol: GRPC", request: "POST https / | h2", want: "^request: POST / HTTP/2.0 && ^> X-Real-Ip: CLIENT"},
		{annotation: "backend-protocol: GRPCS ;; service: web:443", request: "POST https / | h2", want: "^request: POST / HTTP/2.0 && ^tls: TLS"},
		{annotation: "backend-protocol: FCGI ;; service: web:9000", request: "/a?b | timeout: 3s", want: `^request: GET /a\?b && ^fastcgi: .*DOCUMENT_ROOT`},
		{annotation: "service-upstream: true", request: "/", want: "^pod: cluster-ip"},
		{annotation: "upstream-vhost: $service_name.$namespace.svc", request: "/", want: "^> Host: web[^.]*.app.svc$"},
		{annotation: "connection-proxy-header: keep-alive", request: "/", want: "^> Connection: keep-alive$"},
		{annotation: "load-balance: ewma", probe: func(s *virtualHost) string { return s.explain("http://HOST/") }, want: "least_time"},
		{annotation: "upstream-hash-by: $request_uri", probe: repeat(12, "/key", pod), want: onePod},
		{
			annotation: "default-backend: other ;; service: empty",
			request:    "/a",
			want:       `\A503 && ^pod: other && ^request: GET /a && ^> X-Code: 503 && ^> X-Service-Name: empty`,
		},
		{annotation: "custom-http-errors: 404, 415 ;; default-backend: other", request: "/a?b | X-Echo-Status: 415 | Accept: a/b", want: errorRequest},
		{
			annotation: "enable-custom-http-errors: false ;; custom-http-errors: 415 ;; default-backend: other",
			request:    "/ | X-Echo-Status: 415",
			want:       "^pod: web",
		},
		{
			annotation: "disable-proxy-intercept-errors: true ;; custom-http-errors: 415 ;; default-backend: other",
			request:    "/ | X-Echo-Status: 415",
			want:       "^pod: web",
		},
		{annotation: "custom-headers: headers", request: "/", want: `^< X-Extra: from \$scheme$`},
		{
			annotation: "fastcgi-params-configmap: app/params ;; backend-protocol: FCGI ;; service: web:9000",
			request:    "/a.php",
			want:       "SCRIPT_FILENAME:/srv/a.php",
		},
		{
			annotation: "fastcgi-index: i.php ;; fastcgi-params-configmap: params ;; backend-protocol: FCGI ;; service: web:9000",
			request:    "/d/",
			want:       "/srv/d/i.php",
		},
		{
			annotation: "mirror-target: http://other.app.svc.cluster.local:8080$request_uri",
			probe:      received("POST /a?b | body: 5"),
			want:       `^client pod: web && ^request: POST /a\?b && ^body: 5`,
		},
		{annotation: "mirror-host: copy.test ;; mirror-target: AUTH", probe: received("/"), want: "^> Host: copy.test$"},
		{annotation: "mirror-request-body: off ;; mirror-target: AUTH", probe: received("POST / | body: 5"), want: "^client body: 5 && ^body: 0"},
	}
}

func tuningCases() []annotationCase {
	return []annotationCase{
		{annotation: "proxy-body-size: 1k", request: "POST / | body: 2000", want: `\A413`},
		{annotation: "proxy-body-size: 0", request: "POST / | body: 1100000", want: "^body: 1100000"},
		{
			annotation: `client-body-buffer-size: 64k ;; configuration-snippet: proxy_set_header X-File "[$request_body_file]";`,
			request:    "POST / | body: 40000",
			want:       `X-File: \[\]`,
		},
		{annotation: "proxy-connect-timeout: 1 ;; service: other:7777", request: "/ | timeout: 4s", want: `\A504`},
		{
			annotation: "proxy-send-timeout: 1 ;; proxy-body-size: 0 ;; service: other",
			request:    "POST / | body: 30000000 | X-Echo-Stall: 30s | timeout: 5s",
			want:       `\A504`,
		},
		{annotation: "proxy-read-timeout: 1 ;; service: other", request: "/ | X-Echo-Delay: 3s", want: `\A504`},
		{annotation: "proxy-read-timeout: 1 ;; backend-protocol: GRPC ;; service: other", request: "https / | h2 | X-Echo-Delay: 3s", want: `\A504`},
		{annotation: "proxy-next-upstream: http_503" + showAttempts, request: "/ | X-Echo-Status: 503", want: "Attempts: 503, 503, 503$"},
		{
			annotation: "proxy-next-upstream-tries: 2 ;; proxy-next-upstream: http_503" + showAttempts,
			request:    "/ | X-Echo-Status: 503",
			want:       "Attempts: 503, 503$",
		},
		{
			annotation: "proxy-next-upstream-timeout: 1 ;; proxy-next-upstream: http_503" + showAttempts,
			request:    "/ | X-Echo-Status: 503 | X-Echo-Delay: 1100ms",
			want:       "Attempts: 503$",
		},
		{annotation: "proxy-buffering: on", probe: backendFinishes, want: "finished"},
		{annotation: "proxy-max-temp-file-size: 0 ;; proxy-buffering: on", probe: backendFinishes, want: "blocked"},
		{
			annotation: "proxy-buffers-number: 1000 ;; proxy-buffer-size: 64k ;; proxy-max-temp-file-size: 0 ;; proxy-buffering: on",
			probe:      backendFinishes,
			want:       "finished",
		},
		{annotation: "proxy-request-buffering: off", request: "POST / | chunked: 200000", want: `^body: 200000 \[chunked\]`},
		{annotation: "proxy-buffer-size: 16k", request: "/ | X-Echo-Header-Size: 9000", want: `\A200`},
		{annotation: "proxy-http-version: 1.0", request: "/", want: "^request: GET / HTTP/1.0"},
		{
			annotation: "proxy-cookie-domain: in.test out.test",
			request:    "/ | X-Echo-Header: Set-Cookie: a=b; Domain=in.test",
			want:       "^< Set-Cookie: a=b; Domain=out.test",
		},
		{annotation: "proxy-cookie-path: /in/ /out/", request: "/ | X-Echo-Header: Set-Cookie: a=b; Path=/in/", want: "^< Set-Cookie: a=b; Path=/out/"},
		{
			annotation: "proxy-redirect-from: http://in/ ;; proxy-redirect-to: http://out/",
			request:    "/ | X-Echo-Header: Location: http://in/a",
			want:       "^< Location: http://out/a",
		},
		{
			annotation: "proxy-redirect-to: http://out/ ;; proxy-redirect-from: http://in/",
			request:    "/ | X-Echo-Header: Location: http://in/a",
			want:       "^< Location: http://out/a",
		},
	}
}

func tlsCases() []annotationCase {
	return []annotationCase{
		{annotation: "proxy-ssl-secret: app/ca" + toHTTPS, request: "/", want: "^client: weir"},
		{
			annotation: "proxy-ssl-verify: on ;; proxy-ssl-secret: ca ;; proxy-ssl-verify-depth: 2 ;; proxy-ssl-name: wrong.test" + toHTTPS,
			request:    "/",
			want:       `\A502`,
		},
		{
			annotation: "proxy-ssl-verify-depth: 2 ;; proxy-ssl-name: backend.test ;; proxy-ssl-verify: on ;; proxy-ssl-secret: ca" + toHTTPS,
			request:    "/",
			want:       `\A200`,
		},
		{
			annotation: "proxy-ssl-name: backend.test ;; proxy-ssl-verify-depth: 2 ;; proxy-ssl-verify: on ;; proxy-ssl-secret: ca" + toHTTPS,
			request:    "/",
			want:       `\A200`,
		},
		{annotation: "proxy-ssl-server-name: on ;; proxy-ssl-name: backend.test" + toHTTPS, request: "/", want: "sni=backend.test"},
		{annotation: "proxy-ssl-protocols: TLSv1.2" + toHTTPS, request: "/", want: "^tls: TLS 1.2"},
		{annotation: "proxy-ssl-ciphers: ECDHE-ECDSA-AES256-GCM-SHA384 ;; proxy-ssl-protocols: TLSv1.2" + toHTTPS, request: "/", want: "^tls: .*AES_256"},
		{annotation: "ssl-ciphers: ECDHE-ECDSA-AES256-GCM-SHA384", request: "https / | tls12", want: "^cipher: .*AES_256"},
		{annotation: "ssl-passthrough: true ;; service: web:443", request: "https /", want: "^certificate: backend && ^pod: web"},
		{annotation: "allowlist-source-range: 192.0.2.1 ;; ssl-passthrough: true ;; service: web:443", request: "https /", want: `\Aerror`},
		{annotation: "auth-tls-secret: app/ca", request: "https /", want: `\A400`},
		{
			annotation: "auth-tls-secret: ca",
			request:    "https / | cert: ann",
			want:       "^> Ssl-Client-Verify: SUCCESS && Subject-Dn: CN=ann && Issuer-Dn: CN=root CA && !Client-Cert",
		},
		{annotation: "auth-tls-verify-client: optional ;; auth-tls-secret: ca", request: "https /", want: "^> Ssl-Client-Verify: NONE"},
		{annotation: "auth-tls-verify-depth: 2 ;; auth-tls-secret: ca", request: "https / | cert: deep", want: `\A200`},
		{annotation: "auth-tls-match-cn: CN=(bob|eve) ;; auth-tls-secret: ca", request: "https / | cert: ann", want: `\A403`},
		{
			annotation: "auth-tls-error-page: https://help.test/ ;; auth-tls-secret: ca",
			request:    "https / | cert: stranger",
			want:       `\A302 && ^< Location: https://help.test/$`,
		},
		{
			annotation: "auth-tls-pass-certificate-to-upstream: true ;; auth-tls-secret: ca",
			request:    "https / | cert: ann",
			want:       "^> Ssl-Client-Cert: -----BEGIN%20CERT",
		},
	}
}

func accessCases() []annotationCase {
	return []annotationCase{
		{annotation: "allowlist-source-range: 192.0.2.0/24, 198.51.100.1", request: "/", want: `\A403`},
		{annotation: "whitelist-source-range: 192.0.2.0/24", request: "/", want: `\A403`},
		{annotation: "denylist-source-range: CLIENT ;; allowlist-source-range: SUBNET", request: "/", want: `\A403`},
		{annotation: "satisfy: any ;; allowlist-source-range: CLIENT ;; auth-type: basic ;; auth-secret: passwords", request: "/", want: `\A200`},
		{annotation: "auth-type: basic ;; auth-secret: passwords", request: "/", want: `\A401`},
		{annotation: "auth-secret: passwords ;; auth-type: basic", request: annsRequest, want: `\A200 && !Authorization`},
		{annotation: "auth-secret-type: auth-map ;; auth-secret: app/users ;; auth-type: basic", request: annsRequest, want: `\A200`},
		{annotation: "auth-realm: Pay $5 ;; auth-type: basic ;; auth-secret: passwords", request: "/", want: `Basic realm="Pay \$5"`},
		{annotation: "limit-rps: 1 ;; limit-burst-multiplier: 1", probe: repeat(12, "/", status), want: "503"},
		{annotation: "limit-rpm: 1", probe: repeat(8, "/", status), want: "503"},
		{annotation: "limit-burst-multiplier: 1000 ;; limit-rpm: 1", probe: repeat(8, "/", status), want: "^200$"},
		{annotation: "limit-allowlist: SUBNET ;; limit-rpm: 1", probe: repeat(8, "/", status), want: "^200$"},
		{annotation: "limit-whitelist: 192.0.2.1,CLIENT ;; limit-rpm: 1", probe: repeat(8, "/", status), want: "^200$"},
		{annotation: "limit-connections: 1", probe: twoAtOnce, want: "^503"},
		{annotation: "limit-rate: 1 ;; proxy-buffering: on", request: "/ | X-Echo-Size: 100000 | timeout: 3s", want: "^error"},
		{annotation: "limit-rate-after: 200 ;; limit-rate: 1 ;; proxy-buffering: on", request: "/ | X-Echo-Size: 100000 | timeout: 3s", want: "!^error"},
	}
}

func authCases() []annotationCase {
	return []annotationCase{
		{annotation: "auth-url: AUTH", request: "/", want: `\A401`},
		{annotation: "auth-url: AUTH", request: "/ | Authorization: bad", want: `\A403`},
		{annotation: "auth-url: AUTH", probe: received("POST /a?b | Authorization: good | body: 5"), want: authRequest},
		{annotation: "auth-method: POST ;; auth-url: AUTH", probe: received("/"), want: "^request: POST /auth"},
		{
			annotation: "auth-signin: https://$host/login ;; auth-url: AUTH",
			request:    "/a?b=c",
			want:       `\A302 && ^< Location: https://HOST/login\?rd=http://HOST%2Fa%3Fb%3Dc$`,
		},
		{
			annotation: "auth-signin: https://login.test/?rd=$escaped_request_uri ;; auth-url: AUTH",
			request:    "/a",
			want:       `^< Location: https://login.test/\?rd=%2Fa$`,
		},
		{
			annotation: "auth-signin-redirect-param: next ;; auth-signin: https://login.test/?x=1 ;; auth-url: AUTH",
			request:    "/",
			want:       `Location: .*\?x=1&next=http`,
		},
		{
			annotation: "auth-response-headers: X-User, X-Role ;; auth-url: AUTH",
			request:    "/ | Authorization: good | X-User: eve | X-Role: admin",
			want:       "> X-User: ann$ && !X-Role",
		},
		{annotation: "auth-proxy-set-headers: headers ;; auth-url: AUTH", probe: received("/"), want: "^> X-Extra: from http$"},
		{annotation: "auth-request-redirect: /back ;; auth-url: AUTH", probe: received("/"), want: "^> X-Auth-Request-Redirect: /back$"},
		{
			annotation: "auth-always-set-cookie: true ;; auth-url: AUTH",
			request:    "/ | Authorization: good | X-Echo-Status: 500",
			want:       "^< Set-Cookie: session=1",
		},
		{annotation: "auth-cache-key: $http_x_key" + cachedAuth, probe: afterGoodRequest, want: "^200$"},
		{annotation: "auth-cache-duration: 401 1m ;; auth-cache-key: $http_x_key" + cachedAuth, probe: afterGoodRequest, want: "^401$"},
		{
			annotation: "auth-snippet: proxy_set_header X-From snippet; ;; auth-url: AUTH",
			probe:      received("/"),
			want:       "^> X-From: snippet$ && ^> X-Original-Method",
		},
	}
}

func corsCases() []annotationCase {
	return []annotationCase{
		{annotation: "enable-cors: true", request: "/", want: defaultCORS},
		{
			annotation: "enable-cors: true ;; auth-url: AUTH",
			request:    "OPTIONS / | Origin: https://a.test",
			want:       `\A204 && ^< Access-Control-Allow-Origin: \*$`,
		},
		{
			annotation: "cors-allow-origin: https://a.test, https://*.b.test" + withCORS,
			request:    "/ | Origin: https://x.b.test",
			want:       "Allow-Origin: https://x.b.test$ && ^pod: web",
		},
		{
			annotation: "cors-allow-origin: https://*.b.test" + withCORS,
			request:    "OPTIONS / | Origin: https://x.b.test",
			want:       `\A204 && Allow-Origin: https://x.b.test$`,
		},
		{
			annotation: "cors-allow-origin: https://*.b.test" + withCORS,
			request:    "OPTIONS / | Origin: https://y.x.b.test",
			want:       "^pod: web && !Access-Control",
		},
		{annotation: "cors-allow-methods: GET, POST" + withCORS, request: "/", want: "Allow-Methods: GET, POST$"},
		{annotation: "cors-allow-headers: X-A, X-B" + withCORS, request: "/", want: "Allow-Headers: X-A,X-B$"},
		{annotation: "cors-expose-headers: X-A" + withCORS, request: "/", want: "Expose-Headers: X-A$"},
		{annotation: "cors-allow-credentials: false" + withCORS, request: "/", want: "Allow-Origin && !Allow-Credentials"},
		{annotation: "cors-max-age: 60" + withCORS, request: "/", want: "Max-Age: 60$"},
	}
}

func affinityCases() []annotationCase {
	return []annotationCase{
		{annotation: "affinity: cookie", probe: withCookies(pod), want: onePod},
		{annotation: "affinity: cookie ;; path: /app", request: "/app/x", want: "^< Set-Cookie: INGRESSCOOKIE=[^;]+; httponly; path=/app$"},
		{annotation: "session-cookie-name: route ;; affinity: cookie", request: "/", want: "^< Set-Cookie: route="},
		{annotation: "session-cookie-path: /p ;; affinity: cookie", request: "/", want: "path=/p$"},
		{annotation: "session-cookie-domain: example.test ;; affinity: cookie", request: "/", want: "domain=example.test"},
		{annotation: "session-cookie-max-age: 600 ;; affinity: cookie", request: "/", want: "max-age=600;"},
		{annotation: "session-cookie-expires: 600 ;; affinity: cookie", request: "/", want: "expires=.* GMT"},
		{annotation: "session-cookie-samesite: Strict ;; affinity: cookie", request: "/", want: "samesite=Strict"},
		{
			annotation: "session-cookie-conditional-samesite-none: true ;; session-cookie-samesite: None ;; affinity: cookie",
			request:    "/ | User-Agent: Chrome/60.0",
			want:       "Set-Cookie && !samesite",
		},
		{annotation: "session-cookie-secure: true ;; affinity: cookie", request: "/", want: "; secure"},
	}
}

func canaryCases() []annotationCase {
	return []annotationCase{
		{
			annotation: "canary: true ;; canary-weight: 100 ;; service: other",
			beside:     "upstream-vhost: inherited.test",
			request:    "/",
			want:       "^pod: other && ^> Host: inherited.test",
		},
		{annotation: "canary-weight: 50" + asCanary, beside: "path: /", probe: repeat(24, "/", deployment), want: "^other web$"},
		{
			annotation: "canary-weight-total: 1000000000 ;; canary-weight: 100" + asCanary,
			beside:     "path: /",
			probe:      repeat(3, "/", deployment),
			want:       "^web$",
		},
		{annotation: "canary-weight: 50 ;; canary-weight-total: 50" + asCanary, beside: "path: /", probe: repeat(24, "/", deployment), want: "^other web$"},
		{annotation: "canary-by-header: X-Try" + asCanary, beside: "path: /", request: "/ | X-Try: always", want: "^pod: other"},
		{
			annotation: "canary-by-header: X-Try ;; canary-by-cookie: try" + asCanary,
			beside:     "path: /",
			request:    "/ | X-Try: never | Cookie: try=always",
			want:       "^pod: web",
		},
		{
			annotation: "canary-by-header-value: $yes ;; canary-by-header: X-Try" + asCanary,
			beside:     "path: /",
			request:    "/ | X-Try: $yes",
			want:       "^pod: other",
		},
		{
			annotation: "canary-by-header-pattern: ^y.s$ ;; canary-by-header: X-Try" + asCanary,
			beside:     "path: /",
			request:    "/ | X-Try: yes",
			want:       "^pod: other",
		},
		{annotation: "canary-by-cookie: try ;; canary-weight: 100" + asCanary, beside: "path: /", request: "/ | Cookie: try=never", want: "^pod: web"},
		{
			annotation: "affinity-canary-behavior: legacy ;; canary-weight: 50" + asCanary,
			beside:     "affinity: cookie",
			probe:      withCookies(deployment),
			want:       "^other web$",
		},
	}
}

func otherCases() []annotationCase {
	return []annotationCase{
		{
			annotation: `configuration-snippet: more_set_headers "X-Route: $namespace $ingress_name $service_name ` +
				`$service_port $location_path $proxy_upstream_name";`,
			request: "/",
			want:    `^< X-Route: app nginx\S+ web\S* 80 / app-web\S*-80$`,
		},
		{
			annotation: `configuration-snippet: proxy_set_header X-Vars "$req_id $best_http_host $pass_access_scheme $escaped_request_uri";`,
			request:    "/a | X-Request-ID: id",
			want:       "^> X-Vars: id HOST http %2Fa$ && ^> X-Real-Ip",
		},
		{annotation: "server-snippet: location /private { deny all; }", request: "/private/x", want: `\A403`},
		{annotation: "enable-access-log: false", probe: accessLog, want: "!logged"},
		{annotation: "enable-opentelemetry: true", request: "/", want: "^> Traceparent: 00-"},
		{annotation: "opentelemetry-operation-name: op-$host ;; enable-opentelemetry: true", probe: exportedSpans, want: "op-HOST"},
		{
			annotation: "opentelemetry-trust-incoming-span: false ;; enable-opentelemetry: true",
			request:    "/ | Traceparent: 00-" + traceID + "-00f067aa0ba902b7-01",
			want:       "^> Traceparent && !" + traceID,
		},
	}
}
