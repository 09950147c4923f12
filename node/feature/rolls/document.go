package rolls

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/store"
)

const (
	keyPrefix       = "roll/" // the upstream's key follows
	documentVersion = 1
	// retention is how long a roll is kept after its last report. A deployment that fails on a Friday can still be resumed.
	retention = 7 * 24 * time.Hour
)

// document is the last roll of an upstream (docs/internals/formats.md).
type document struct {
	rollreport.Roll
	Parallel int `json:"parallel"` // the most servers that have been in progress at once
	// HasReverted is set once a server has been in the phase reverting, which it leaves again while its tabs are closed.
	HasReverted bool `json:"has_reverted,omitempty"`
	// PackedServers replaces Servers in the store, as JSON in DEFLATE. A roll writes the document several times for each server.
	PackedServers []byte `json:"packed_servers"`
}

func storedRoll(key config.UpstreamKey) store.Document[document] {
	return store.Document[document]{Key: keyPrefix + string(key), Version: documentVersion, Validate: (*document).unpack, WrapError: wrapReadError}
}

func wrapReadError(_ string, err error) error {
	if version, ok := store.NewerVersion(err); ok {
		return admin.Errorf(admin.Conflict, "the roll was stored by a newer version of weir (format %d); upgrade this node", version)
	}
	return fmt.Errorf("invalid stored roll: %w", err)
}

// packed returns the stored form of d.
func (d document) packed() (*document, error) {
	var buf bytes.Buffer
	w, _ := flate.NewWriter(&buf, flate.DefaultCompression) // fails only for an invalid level
	if err := errors.Join(json.NewEncoder(w).Encode(d.Servers), w.Close()); err != nil {
		return nil, err
	}
	d.Servers = nil
	d.PackedServers = buf.Bytes()
	return &d, nil
}

// unpack converts d from its stored form.
func (d *document) unpack() error {
	if len(d.Upstreams) == 0 {
		return errors.New("it has no upstream")
	}
	r := flate.NewReader(bytes.NewReader(d.PackedServers))
	d.PackedServers = nil
	const maxEscapedBytes = 6 * maxReportBytes
	return json.NewDecoder(io.LimitReader(r, maxEscapedBytes)).Decode(&d.Servers)
}

func (d *document) hasEnded() bool {
	return d.State == rollreport.Succeeded || d.State == rollreport.Failed
}

// after returns the document that follows d, which may be zero, when a report arrives for an upstream.
func (d *document) after(key config.UpstreamKey, report rollreport.Report, actor string, now time.Time) (document, error) {
	isSameRoll := d.ID == report.ID
	if isSameRoll && d.hasEnded() && report.State != d.State {
		return document{}, admin.Errorf(admin.Conflict, "roll %s of upstream %q has already %s", d.ID, key, d.State)
	}
	if !isSameRoll && d.State == rollreport.Running && report.State != rollreport.Running {
		return document{}, admin.Errorf(admin.Conflict, "roll %s of upstream %q has taken the place of roll %s", d.ID, key, report.ID)
	}
	others := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(report.Upstreams))), func(name string) bool { return name == string(key) })
	report.Upstreams = slices.Insert(others, 0, string(key))
	report.Reason = printable(report.Reason)
	report.Servers = append([]rollreport.Server{}, report.Servers...)
	next := document{Roll: rollreport.Roll{Report: report, Actor: actor, StartedAt: now, UpdatedAt: now}}
	for i := range report.Servers {
		s := &report.Servers[i]
		s.Reason = printable(s.Reason)
		if s.Phase.InProgress() {
			next.Parallel++
		}
		next.HasReverted = next.HasReverted || s.Phase == rollreport.Reverting || s.Phase == rollreport.Reverted
	}
	if isSameRoll {
		next.Actor = d.Actor
		next.StartedAt = d.StartedAt
		next.Parallel = max(next.Parallel, d.Parallel)
		next.HasReverted = next.HasReverted || d.HasReverted
	}
	return next, nil
}

// printable makes a reason fit for logs and terminals. It may quote anything, and a roll must be able to report its failure.
func printable(reason string) string {
	reason = strings.ToValidUTF8(reason[:min(len(reason), rollreport.MaxReasonLen)], "")
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, reason)
}
