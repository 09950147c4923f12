package activity

import (
	"hash/maphash"
	"time"
)

// Stage is the part of a request's life in which it waits.
type Stage string

// The values of Stage. They are part of the API.
const (
	StageRequestBody    Stage = "request_body"    // the client sends the body
	StageDirective      Stage = "directive"       // a directive holds the request, such as limit_req
	StageConnect        Stage = "connect"         // including the TLS handshake
	StageResponseHeader Stage = "response_header" // the server reads the request and prepares the response
	StageResponseBody   Stage = "response_body"
	StageSend           Stage = "send" // the client receives the response
	StageTunnel         Stage = "tunnel"
	StageProcessing     Stage = "processing" // the time that belongs to no other stage, such as that for the CPU or a disk
)

// IsUpstream reports whether the request waits for an upstream server alone.
func (s Stage) IsUpstream() bool {
	return s == StageConnect || s == StageResponseHeader || s == StageResponseBody
}

// LongWait is the shortest wait that the list of waiting requests and the health monitor consider.
const LongWait = time.Second

// PathID identifies a path or a location of a virtual server within this process.
type PathID uint64

var pathSeed = maphash.MakeSeed()

// PathIDOf returns the ID of a path without its query.
func PathIDOf(server string, path []byte) PathID {
	return PathID(maphash.String(pathSeed, server) + maphash.Bytes(pathSeed, path))
}

// WaitOutcome says whether and how a wait for a response header has ended.
type WaitOutcome uint8

// The values of WaitOutcome. Waits that end in an error are counted as failures instead.
const (
	StillWaiting WaitOutcome = iota
	Answered
	Abandoned // the client has disconnected
)

// ServerWait is a wait of at least LongWait for a connection to a server, or for its response header.
type ServerWait struct {
	Upstream, Addr   string
	Server, Location string // as in the statistics
	Path             PathID
	IsConnecting     bool
	HasQuery         bool
	Outcome          WaitOutcome
	Duration         time.Duration
}
