package config

import "time"

// Like http, a stream block contains virtual servers, and it uses the same types and parsing functions. This file holds
// what is specific to TCP and UDP sessions. Only the Settings listed in streamDirectives apply to them.

// StreamSettings holds the settings that servers inherit from the stream block.
type StreamSettings struct {
	ProxyProtocolTimeout time.Duration // for reading the client's PROXY header
	HandshakeTimeout     time.Duration // ssl_handshake_timeout

	Timeout         time.Duration // proxy_timeout: the idle timeout
	Next            bool          // proxy_next_upstream
	SSL             bool          // proxy_ssl
	ProxyProtocol   int           // version of the PROXY header sent upstream; 0 disables it
	HalfClose       bool
	Requests        int      // client datagrams per session; 0 is unlimited
	Responses       int      // response datagrams expected per request; -1 is unlimited
	ALPN, ProxyALPN []string // offered to clients, and to servers
	SessionDrop     bool     // a session ends when its server is removed or unhealthy

	SSLPreread        bool // inspect the ParseClientHello, then forward it
	MQTTPreread       bool // inspect the MQTT CONNECT packet, then forward it
	PrereadBufferSize int64
	PrereadTimeout    time.Duration

	MQTT     bool  `fingerprint:"omitzero"` // clients begin with a CONNECT packet
	MQTTRoom int64 `fingerprint:"omitzero"` // maximum size of that packet; 0 uses nginx's default

	CheckTimeout time.Duration // health_check_timeout
	UploadRate   Text          // bytes per second; 0 is unlimited
	DownloadRate Text
}

// StreamServer holds the fields specific to a stream server. Its `set` directives are in Server.Rewrite.
type StreamServer struct {
	StreamSettings

	// The session handler. Only the last one specified is set; the others are nil.
	Proxy  *ProxyPass
	Return *Text
	Pass   *Text // an address on which this process listens
	Sync   bool  // zone_sync, which has no effect

	HealthChecks []HealthCheck // for Proxy's upstream

	MQTTConnect MQTTConnect `fingerprint:"omitzero"`
}

// MQTTConnect holds the mqtt_set_connect overrides for a client's CONNECT packet. A nil field keeps the client's value.
type MQTTConnect struct{ ClientID, Username, Password *Text }

func defaultStreamSettings() StreamSettings {
	return StreamSettings{
		ProxyProtocolTimeout: 30 * time.Second, HandshakeTimeout: time.Minute, Timeout: 10 * time.Minute, Next: true, Responses: -1,
		UploadRate: Text{Value: "0"}, DownloadRate: Text{Value: "0"},
		PrereadBufferSize: 16 << 10, PrereadTimeout: 30 * time.Second, CheckTimeout: 5 * time.Second,
	}
}

// Blocks returns the http and stream blocks, omitting any that is absent.
func (c *Config) Blocks() (list []*HTTP) {
	for _, h := range []*HTTP{c.HTTP, c.Stream} {
		if h != nil {
			list = append(list, h)
		}
	}
	return list
}

// Upstreams returns the upstreams of http and of stream.
func (c *Config) Upstreams() (list []*Upstream) {
	for _, h := range c.Blocks() {
		list = append(list, h.Upstreams...)
	}
	return list
}
