package gossip

import (
	"encoding/binary"
	"math"
	"time"
)

// HealthReport is one node's health report on an upstream peer. Each node combines several nodes' reports into the
// peer's overall health status, which is never sent.
type HealthReport struct {
	ReporterNode string        // the reporting node's ID; PublishReport fills in ReporterNode, BootCount and Seq
	BootCount    uint64        // the reporting node's start count
	Seq          uint64        // for the same ReporterNode and BootCount, a higher number is newer
	PeerKey      uint64        // identifies the peer
	Status       uint8         // health status code of package lb/health, 0 to 3
	Reason       uint8         // lb/health's code for the cause of Status, 0 to 63
	StatusSince  time.Time     // when the status began, by the reporting node's clock; for display, millisecond precision
	ProbeLatency time.Duration // duration of the probe that set the status; microsecond precision, at most 71 minutes
	Withdrawn    bool          // the reporting node has withdrawn its report
}

const encodedReportSize = 1 + 8 + 4

// toEntry encodes the report as a record entry. recordTable assigns its sequence number later.
func (r HealthReport) toEntry() recordEntry {
	e := recordEntry{recordKindAndKey: recordKindAndKey{kindHealthReport, r.PeerKey}}
	if r.Withdrawn {
		return e
	}
	e.value = make([]byte, 0, encodedReportSize)
	e.value = append(e.value, r.Status<<6|r.Reason&63)
	e.value = binary.BigEndian.AppendUint64(e.value, uint64(r.StatusSince.UnixMilli()))
	latency := min(max(r.ProbeLatency.Microseconds(), 0), math.MaxUint32)
	e.value = binary.BigEndian.AppendUint32(e.value, uint32(latency))
	return e
}

// decodeReport decodes a record of kindHealthReport. It ignores trailing fields added by newer versions.
func (r Record) decodeReport() (HealthReport, error) {
	out := HealthReport{ReporterNode: r.OriginNode, BootCount: r.BootCount, Seq: r.Seq, PeerKey: r.Key}
	if len(r.Value) == 0 {
		out.Withdrawn = true
		return out, nil
	}
	if len(r.Value) < encodedReportSize {
		return HealthReport{}, errMalformed
	}
	out.Status = r.Value[0] >> 6
	out.Reason = r.Value[0] & 63
	out.StatusSince = time.UnixMilli(int64(binary.BigEndian.Uint64(r.Value[1:])))
	out.ProbeLatency = time.Duration(binary.BigEndian.Uint32(r.Value[9:])) * time.Microsecond
	return out, nil
}

// HealthReports returns the other nodes' latest reports on the peers whose key is wanted, including recent withdrawals. isWanted must
// not call into Gossip.
func (g *Gossip) HealthReports(isWanted func(peerKey uint64) bool) (list []HealthReport) {
	for _, r := range g.table.selectRecords(func(at recordKindAndKey) bool { return at.kind == kindHealthReport && isWanted(at.key) }) {
		if report, err := r.decodeReport(); err == nil { // dispatchRecords has logged a malformed one
			list = append(list, report)
		}
	}
	return list
}
