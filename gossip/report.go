package gossip

import (
	"encoding/binary"
	"math"
	"time"
)

// Report is one node's health report on an upstream peer. Each node derives the peer's health status from several
// reports; that status is never sent.
type Report struct {
	Node    string        // the reporting node's ID; Publish fills in Node, Boot and Seq
	Boot    uint64        // its boot number
	Seq     uint64        // within one node and run, a higher number is newer
	Key     uint64        // identifies the peer
	Status  uint8         // 0 to 3, as defined by package lb/health
	Reason  uint8         // 0 to 63, likewise
	Since   time.Time     // when the status began, by the writer's clock; for display, millisecond precision
	Latency time.Duration // of the probe that set the status; microsecond precision, at most 71 minutes
	Gone    bool          // the writer has withdrawn its report
}

const reportSize = 1 + 8 + 4

// entry encodes the report. The table assigns the sequence number.
func (r Report) entry() entry {
	e := entry{slot: slot{kindReport, r.Key}}
	if r.Gone {
		return e
	}
	e.value = make([]byte, 0, reportSize)
	e.value = append(e.value, r.Status<<6|r.Reason&63)
	e.value = binary.BigEndian.AppendUint64(e.value, uint64(r.Since.UnixMilli()))
	latency := min(max(r.Latency.Microseconds(), 0), math.MaxUint32)
	e.value = binary.BigEndian.AppendUint32(e.value, uint32(latency))
	return e
}

// report decodes a record of kindReport. It ignores trailing fields added by newer versions.
func (r Record) report() (Report, error) {
	out := Report{Node: r.Node, Boot: r.Boot, Seq: r.Seq, Key: r.Key}
	if len(r.Value) == 0 {
		out.Gone = true
		return out, nil
	}
	if len(r.Value) < reportSize {
		return Report{}, errMalformed
	}
	out.Status, out.Reason = r.Value[0]>>6, r.Value[0]&63
	out.Since = time.UnixMilli(int64(binary.BigEndian.Uint64(r.Value[1:])))
	out.Latency = time.Duration(binary.BigEndian.Uint32(r.Value[9:])) * time.Microsecond
	return out, nil
}
