// Package proxy tests what the proxy sends to upstream servers and passes back, its retries and tunnels, and the proxy cache (cache_*).
package proxy
