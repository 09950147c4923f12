// Package tlsconfig builds TLS configurations: for virtual servers from their certificates and ssl_* settings, and for
// upstream connections from the proxy_ssl_* settings. It also provides the values of the $ssl_* variables.
//
// A [Server] is the TLS configuration of one virtual server, built once per generation and shared by all its
// connections. [ListenerConfig] selects the server by SNI. [TicketKeys] outlive generations, so sessions resume across
// reloads and virtual servers. [DynamicCertLoader] loads certificates whose file names are known only at handshake time.
// RSA signing is throttled so that a burst of handshakes does not starve other work.
//
// Certificates change without a reload. Each one is in a [Slot], which a [Watcher] updates from its files, or the owner of
// [Managed] from the cluster's store. A handshake only compares one pointer per certificate to notice that. A server with
// acme_on_demand gets the certificates for other names from an [OnDemandSource], for which a handshake may wait.
//
// Client certificates are not verified during the handshake. As in nginx, the handshake succeeds and the request fails
// with 495 or 496, so [Server.Verify] runs afterwards and reports OpenSSL's error.
//
// crypto/tls determines the cipher suite order and the TLS 1.3 suites, and resumes sessions only by ticket. There is
// therefore no server-side session cache, regardless of ssl_session_cache. Suites that crypto/tls lacks (finite-field
// Diffie-Hellman, CAMELLIA, ARIA, CCM, AES256-SHA384) are dropped from cipher lists.
//
// An idle TLS connection holds about 7 KB in crypto/tls, mostly two AEAD states, plus any client certificates. While a
// record is partly read it also holds a buffer as large as the largest record received (up to 17 KB). Configurations
// and certificates are shared. Only [tls.ConnectionState] can be freed: keep a [ConnInfo] instead.
package tlsconfig
