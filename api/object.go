package api

import "github.com/weir-lb/weir/node/monitor"

// The JSON objects of the NGINX Plus API. Durations are in milliseconds and timestamps in RFC 3339.

type nginxInfoObject struct {
	Version         string `json:"version"`
	Build           string `json:"build"`
	Address         string `json:"address"`
	Generation      uint64 `json:"generation"`
	LoadTimestamp   string `json:"load_timestamp"`
	Timestamp       string `json:"timestamp"`
	PID             int    `json:"pid"`
	ParentProcessID int    `json:"ppid"`
}

type processesObject struct {
	Respawned int `json:"respawned"`
}

type requestsObject struct {
	Total   int64 `json:"total"`
	Current int64 `json:"current"`
}

type workerObject struct {
	ID          int                      `json:"id"`
	PID         int                      `json:"pid"`
	Connections monitor.ConnectionCounts `json:"connections"`
	HTTP        struct {
		Requests requestsObject `json:"requests"`
	} `json:"http"`
}

type tlsStatsObject struct {
	Handshakes       uint64               `json:"handshakes"`
	HandshakesFailed uint64               `json:"handshakes_failed"`
	SessionReuses    uint64               `json:"session_reuses"`
	NoCommonProtocol uint64               `json:"no_common_protocol"`
	NoCommonCipher   uint64               `json:"no_common_cipher"`
	HandshakeTimeout uint64               `json:"handshake_timeout"`
	PeerRejectedCert uint64               `json:"peer_rejected_cert"`
	VerifyFailures   verifyFailuresObject `json:"verify_failures"`
}

type verifyFailuresObject struct {
	NoCert      uint64 `json:"no_cert"`
	ExpiredCert uint64 `json:"expired_cert"`
	RevokedCert uint64 `json:"revoked_cert"`
	Other       uint64 `json:"other"`
}

type slabObject struct {
	Pages slabUsageObject           `json:"pages"`
	Slots map[string]slabSlotObject `json:"slots"`
}

type slabUsageObject struct {
	Used int64 `json:"used"`
	Free int64 `json:"free"`
}

type slabSlotObject struct {
	slabUsageObject
	Requests int64 `json:"reqs"`
	Fails    int64 `json:"fails"`
}

type zoneSyncStatusObject struct {
	Zones  map[string]zoneRecordCountsObject `json:"zones"`
	Status syncStatusObject                  `json:"status"`
}

type zoneRecordCountsObject struct {
	Pending int64 `json:"records_pending"`
	Total   int64 `json:"records_total"`
}

type responsesObject struct {
	Informational uint64            `json:"1xx"`
	Success       uint64            `json:"2xx"`
	Redirection   uint64            `json:"3xx"`
	ClientErrors  uint64            `json:"4xx"`
	ServerErrors  uint64            `json:"5xx"`
	Codes         map[string]uint64 `json:"codes,omitempty"`
	Total         uint64            `json:"total"`
}

type serverZoneObject struct {
	Processing int64           `json:"processing"`
	Requests   uint64          `json:"requests"`
	Responses  responsesObject `json:"responses"`
	Discarded  uint64          `json:"discarded"`
	Received   int64           `json:"received"`
	Sent       int64           `json:"sent"`
	SSL        *tlsStatsObject `json:"ssl,omitempty"`
}

type streamZoneObject struct {
	Processing  int64  `json:"processing"`
	Connections uint64 `json:"connections"`
	Sessions    struct {
		Success      uint64 `json:"2xx"`
		ClientErrors uint64 `json:"4xx"`
		ServerErrors uint64 `json:"5xx"`
		Total        uint64 `json:"total"`
	} `json:"sessions"`
	Discarded uint64          `json:"discarded"`
	Received  int64           `json:"received"`
	Sent      int64           `json:"sent"`
	SSL       *tlsStatsObject `json:"ssl,omitempty"`
}

type locationZoneObject struct {
	Requests  uint64          `json:"requests"`
	Responses responsesObject `json:"responses"`
	Discarded uint64          `json:"discarded"`
	Received  int64           `json:"received"`
	Sent      int64           `json:"sent"`
}

type limitConnObject struct {
	Passed         uint64 `json:"passed"`
	Rejected       uint64 `json:"rejected"`
	RejectedDryRun uint64 `json:"rejected_dry_run"`
}

type limitReqObject struct {
	Passed         uint64 `json:"passed"`
	Delayed        uint64 `json:"delayed"`
	Rejected       uint64 `json:"rejected"`
	DelayedDryRun  uint64 `json:"delayed_dry_run"`
	RejectedDryRun uint64 `json:"rejected_dry_run"`
}

type cacheObject struct {
	Size        int64                     `json:"size"`
	MaxSize     int64                     `json:"max_size,omitempty"`
	Cold        bool                      `json:"cold"`
	Hit         cacheReadStatsObject      `json:"hit"`
	Stale       cacheReadStatsObject      `json:"stale"`
	Updating    cacheReadStatsObject      `json:"updating"`
	Revalidated cacheReadStatsObject      `json:"revalidated"`
	Miss        cacheReadWriteStatsObject `json:"miss"`
	Expired     cacheReadWriteStatsObject `json:"expired"`
	Bypass      cacheReadWriteStatsObject `json:"bypass"`
}

type cacheReadStatsObject struct {
	Responses int64 `json:"responses"`
	Bytes     int64 `json:"bytes"`
}

type cacheReadWriteStatsObject struct {
	cacheReadStatsObject
	ResponsesWritten int64 `json:"responses_written"`
	BytesWritten     int64 `json:"bytes_written"`
}

type resolverObject struct {
	Requests struct {
		Name uint64 `json:"name"`
		SRV  uint64 `json:"srv"`
		Addr uint64 `json:"addr"`
	} `json:"requests"`
	Responses struct {
		NoError  uint64 `json:"noerror"`
		FormErr  uint64 `json:"formerr"`
		ServFail uint64 `json:"servfail"`
		NXDomain uint64 `json:"nxdomain"`
		NotImp   uint64 `json:"notimp"`
		Refused  uint64 `json:"refused"`
		TimedOut uint64 `json:"timedout"`
		Unknown  uint64 `json:"unknown"`
	} `json:"responses"`
}

type upstreamObject struct {
	Peers     []any        `json:"peers"`               // elements are peerObject, or streamPeerObject for a stream upstream
	Keepalive *int         `json:"keepalive,omitempty"` // idle connections; nil for a stream upstream
	Zombies   int          `json:"zombies"`
	Zone      string       `json:"zone"`
	Queue     *queueObject `json:"queue,omitempty"`
}

type queueObject struct {
	Size      int    `json:"size"`
	MaxSize   int    `json:"max_size"`
	Overflows uint64 `json:"overflows"`
}

type peerObject struct {
	commonPeerFields
	Requests     uint64                  `json:"requests"`
	Responses    responsesObject         `json:"responses"`
	HeaderTime   *int64                  `json:"header_time,omitempty"`
	ResponseTime *int64                  `json:"response_time,omitempty"`
	Latencies    *latencyHistogramObject `json:"response_time_hist,omitempty"`
}

type streamPeerObject struct {
	commonPeerFields
	Connections   uint64 `json:"connections"`
	ConnectTime   *int64 `json:"connect_time,omitempty"`
	FirstByteTime *int64 `json:"first_byte_time,omitempty"`
	ResponseTime  *int64 `json:"response_time,omitempty"`
}

type commonPeerFields struct {
	ID           uint64             `json:"id"`
	Server       string             `json:"server"`
	Service      string             `json:"service,omitempty"`
	Name         string             `json:"name"`
	Backup       bool               `json:"backup"`
	Weight       int                `json:"weight"`
	State        string             `json:"state"`
	Active       int                `json:"active"`
	MaxConns     int                `json:"max_conns,omitempty"`
	Sent         uint64             `json:"sent"`
	Received     uint64             `json:"received"`
	Fails        uint64             `json:"fails"`
	Unavail      uint64             `json:"unavail"`
	HealthChecks healthChecksObject `json:"health_checks"`
	Downtime     int64              `json:"downtime"`
	Downstart    string             `json:"downstart,omitempty"`
	Selected     string             `json:"selected,omitempty"`
}

// latencyHistogramObject is a cumulative histogram of response times in milliseconds.
type latencyHistogramObject struct {
	Count   uint64            `json:"count"`
	Sum     int64             `json:"sum"`
	Buckets map[string]uint64 `json:"buckets"`
}

type healthChecksObject struct {
	Checks     uint64 `json:"checks"`
	Fails      uint64 `json:"fails"`
	Unhealthy  uint64 `json:"unhealthy"`
	LastPassed *bool  `json:"last_passed,omitempty"`
}

// serverObject is the JSON form of a server directive in an upstream, or of an address that its name resolved to. For
// such an address, Parent identifies the directive.
type serverObject struct {
	ID          uint64  `json:"id"`
	Server      string  `json:"server"`
	Service     string  `json:"service,omitempty"`
	Weight      int     `json:"weight"`
	MaxConns    int     `json:"max_conns"`
	MaxFails    int     `json:"max_fails"`
	FailTimeout string  `json:"fail_timeout"`
	SlowStart   string  `json:"slow_start"`
	Route       *string `json:"route,omitempty"` // nil for a stream upstream
	Backup      bool    `json:"backup"`
	Down        bool    `json:"down"`
	Drain       bool    `json:"drain,omitempty"`
	Parent      *uint64 `json:"parent,omitempty"`
	Host        string  `json:"host,omitempty"`

	draining bool // like Drain, but also set for stream servers, whose JSON has no "drain" member
}

// syncStatusObject counts a node's traffic with the other nodes.
type syncStatusObject struct {
	BytesIn     uint64 `json:"bytes_in"`
	MessagesIn  uint64 `json:"msgs_in"`
	MessagesOut uint64 `json:"msgs_out"`
	BytesOut    uint64 `json:"bytes_out"`
	NodesOnline int    `json:"nodes_online"` // number of online nodes, excluding this one
}
