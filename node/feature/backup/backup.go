// Package backup defines the file that `weir backup` writes and `weir restore` reads. It has three lines: the format name
// and version, a JSON object, and the SHA-256 of the first two. See docs/internals/formats.md.
package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/feature/audit"
	"github.com/weir-lb/weir/node/store"
)

const (
	fileMagic      = "weir backup "
	formatVersion  = 2 // highest supported backup format; written only if Backup.Documents is set
	checksumPrefix = "sha256 "
)

// Backup is the runtime state of a node. It holds nothing about cluster membership, so any cluster can restore it.
type Backup struct {
	Created time.Time `json:"created"`
	Version string    `json:"weir_version"`
	Cluster string    `json:"cluster,omitempty"` // cluster name; empty for a standalone node
	Node    string    `json:"node,omitempty"`
	// Stale means that the backup was taken without a quorum, or on a node that was behind, and may lack acknowledged changes.
	Stale bool `json:"stale,omitempty"`
	// UncommittedConfig means that the node ran a canary or fallback configuration, so zones that are not replicated may be missing.
	UncommittedConfig bool `json:"uncommitted_config,omitempty"`

	Upstreams  []state.SavedUpstream                   `json:"upstreams"`
	Zones      map[string]map[string]state.KeyvalEntry `json:"keyval_zones"` // entries of all keyval zones, replicated or not
	StickyKeys state.KeyRing                           `json:"sticky_keys"`
	TicketKeys state.KeyRing                           `json:"ticket_keys"` // not restored, because they may have been revoked since
	History    []state.HistoryEntry                    `json:"history"`     // server change history, oldest first
	Documents  *store.Archive                          `json:"documents,omitempty"`
	Audit      *audit.Archive                          `json:"audit,omitempty"`
}

// Encode returns the contents of the backup file.
func (b *Backup) Encode() ([]byte, error) {
	version := 1
	if b.Documents != nil { // write version 2, which older binaries reject; they would otherwise skip Documents and restore only part of the backup
		version = 2
	}
	file := bytes.NewBufferString(fileMagic + strconv.Itoa(version) + "\n")
	if err := json.NewEncoder(file).Encode(b); err != nil {
		return nil, err
	}
	return appendChecksum(file.Bytes()), nil
}

func appendChecksum(content []byte) []byte { return append(content, checksumLine(content)+"\n"...) }

func checksumLine(content []byte) string {
	return fmt.Sprintf("%s%x", checksumPrefix, sha256.Sum256(content))
}

// Decode parses and validates a file. A byte order mark and CRLF line ends are accepted. The error for a newer format wraps
// state.ErrNewerFormat.
func Decode(file []byte) (*Backup, error) {
	if bytes.HasPrefix(file, []byte{0x1f, 0x8b}) {
		return nil, errors.New("not a weir backup: the file is compressed with gzip; unpack it first")
	}
	file = config.DecodeText(file)
	if bytes.Contains(file, []byte("\r\n")) {
		file = bytes.ReplaceAll(file, []byte("\r\n"), []byte("\n"))
	}
	header, rest, _ := bytes.Cut(file, []byte("\n"))
	number, named := bytes.CutPrefix(header, []byte(fileMagic))
	body, sum, _ := bytes.Cut(rest, []byte("\n"))
	sum = bytes.TrimRight(sum, "\n")
	n, err := strconv.Atoi(string(number))
	switch {
	case len(file) == 0:
		return nil, errors.New("not a weir backup: the file is empty")
	case named && err == nil && n > formatVersion:
		return nil, fmt.Errorf("%w: the backup has format %d, this weir reads up to format %d", state.ErrNewerFormat, n, formatVersion)
	case !named && !bytes.HasPrefix([]byte(fileMagic), file):
		return nil, fmt.Errorf("not a weir backup: the file does not start with %q", fileMagic)
	case len(sum) < len(checksumPrefix)+2*sha256.Size:
		return nil, errors.New("the backup is truncated: the checksum at its end is missing")
	case n < 1 || string(sum) != checksumLine(file[:len(header)+len(body)+2]):
		return nil, errors.New("the backup is damaged: checksum mismatch")
	}
	b := &Backup{}
	err = json.Unmarshal(body, b)
	if err == nil {
		err = b.validate()
	}
	if err != nil {
		return nil, fmt.Errorf("the backup is invalid: %w", err)
	}
	return b, nil
}

// validate rejects a backup that would fail partway through a restore. The checksum is not enough: it detects
// corruption, but not manual edits.
func (b *Backup) validate() error {
	for _, u := range b.Upstreams {
		for i := range u.Servers {
			if err := validateServer(&u.Servers[i]); err != nil {
				return fmt.Errorf("upstream %q: %w", u.Name, err)
			}
		}
		if u.Name == "" {
			return errors.New("an upstream has no name")
		}
	}
	for _, k := range slices.Concat(b.StickyKeys, b.TicketKeys) {
		if len(k.Secret) != 32 {
			return fmt.Errorf("invalid secret of key %d: got %d bytes, want 32", k.ID, len(k.Secret))
		}
	}
	for i := range b.History {
		if len(b.History[i].Servers) == 0 {
			return fmt.Errorf("change %d in the backup's history has an empty server list", b.History[i].Index)
		}
	}
	return nil
}

func validateServer(s *state.SavedServer) error {
	switch {
	case s.ID == 0 || (s.Added != nil && s.Added.Address == ""):
		return errors.New("a server has no ID or no address")
	case s.AdminState != nil && !slices.Contains([]state.AdminState{state.AdminStateUp, state.AdminStateDrain, state.AdminStateDown}, s.AdminState.State):
		return fmt.Errorf("unknown admin state %q", s.AdminState.State)
	case s.Added != nil:
		return s.Added.Check()
	}
	return nil
}

// Summary describes a backup without its secrets.
type Summary struct {
	Created time.Time `json:"created"`
	Version string    `json:"weir_version"`
	Cluster string    `json:"cluster,omitempty"`
	Node    string    `json:"node,omitempty"`
	Stale   bool      `json:"stale,omitempty"`
	Servers int       `json:"servers"` // number of upstream servers and resolved addresses that have runtime changes
	Zones   int       `json:"keyval_zones"`
	Entries int       `json:"keyval_entries"`
	Keys    int       `json:"keys"`
	Changes int       `json:"history_entries"`

	UncommittedConfig bool `json:"uncommitted_config,omitempty"`
}

// Summary counts what b holds.
func (b *Backup) Summary() Summary {
	s := Summary{Created: b.Created, Version: b.Version, Cluster: b.Cluster, Node: b.Node, Stale: b.Stale,
		Zones: len(b.Zones), Keys: len(b.StickyKeys) + len(b.TicketKeys), Changes: len(b.History)}
	s.UncommittedConfig = b.UncommittedConfig && !b.Stale // a stale node cannot tell, and Stale already warns
	for _, u := range b.Upstreams {
		s.Servers += len(u.Servers)
	}
	for _, entries := range b.Zones {
		s.Entries += len(entries)
	}
	return s
}
