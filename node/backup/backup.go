// Package backup defines the file that `weir backup` writes and `weir restore` reads. It has three lines: the format name
// and version, a JSON object, and the SHA-256 of the first two. See docs/formats.md.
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

	"github.com/weir-lb/weir/consensus"
)

const (
	magic   = "weir backup "
	version = 1
	sumName = "sha256 "
)

// Backup is the runtime state of a node. It holds nothing about cluster membership, so any cluster can restore it.
type Backup struct {
	Created time.Time `json:"created"`
	Version string    `json:"weir_version"`
	Cluster string    `json:"cluster,omitempty"` // name; empty for a single node
	Node    string    `json:"node,omitempty"`
	// Stale means that the backup was taken without a quorum and may lack acknowledged changes.
	Stale bool `json:"stale,omitempty"`

	Upstreams  []consensus.SavedUpstream                   `json:"upstreams"`
	Zones      map[string]map[string]consensus.KeyvalEntry `json:"keyval_zones"` // both replicated (sync) and local zones
	StickyKeys consensus.Ring                              `json:"sticky_keys"`
	TicketKeys consensus.Ring                              `json:"ticket_keys"`
	History    []consensus.HistoryEntry                    `json:"history"` // oldest first
}

// Encode returns the content of the file.
func (b *Backup) Encode() ([]byte, error) {
	file := bytes.NewBufferString(magic + strconv.Itoa(version) + "\n")
	if err := json.NewEncoder(file).Encode(b); err != nil {
		return nil, err
	}
	return appendChecksum(file.Bytes()), nil
}

func appendChecksum(content []byte) []byte { return append(content, checksumLine(content)+"\n"...) }

func checksumLine(content []byte) string { return fmt.Sprintf("%s%x", sumName, sha256.Sum256(content)) }

// Decode parses and validates a file. A byte order mark and CRLF line ends are accepted. The error for a newer format wraps
// consensus.ErrNewer.
func Decode(file []byte) (*Backup, error) {
	if bytes.HasPrefix(file, []byte{0x1f, 0x8b}) {
		return nil, errors.New("not a weir backup: the file is compressed with gzip; unpack it first")
	}
	file = bytes.TrimPrefix(file, []byte("\ufeff"))
	if bytes.Contains(file, []byte("\r\n")) {
		file = bytes.ReplaceAll(file, []byte("\r\n"), []byte("\n"))
	}
	header, rest, _ := bytes.Cut(file, []byte("\n"))
	number, named := bytes.CutPrefix(header, []byte(magic))
	body, sum, _ := bytes.Cut(rest, []byte("\n"))
	sum = bytes.TrimRight(sum, "\n")
	n, err := strconv.Atoi(string(number))
	switch {
	case len(file) == 0:
		return nil, errors.New("not a weir backup: the file is empty")
	case named && err == nil && n > version:
		return nil, fmt.Errorf("%w: the backup has format %d, this weir reads up to format %d", consensus.ErrNewer, n, version)
	case !named && !bytes.HasPrefix([]byte(magic), file):
		return nil, fmt.Errorf("not a weir backup: the file does not start with %q", magic)
	case len(sum) < len(sumName)+2*sha256.Size:
		return nil, errors.New("the backup is truncated: the checksum at its end is missing")
	case n != version || string(sum) != checksumLine(file[:len(header)+len(body)+2]):
		return nil, errors.New("the backup is damaged: checksum mismatch")
	}
	b := &Backup{}
	if err = json.Unmarshal(body, b); err == nil {
		err = b.validate()
	}
	if err != nil {
		return nil, fmt.Errorf("the backup is invalid: %w", err)
	}
	return b, nil
}

// validate rejects what would fail in the middle of a restore. The checksum detects accidents only, not edits.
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
			return fmt.Errorf("key %d has %d bytes, not 32", k.ID, len(k.Secret))
		}
	}
	for i := range b.History {
		if len(b.History[i].Servers) == 0 {
			return fmt.Errorf("change %d has no servers", b.History[i].Index)
		}
	}
	return nil
}

func validateServer(s *consensus.SavedServer) error {
	switch {
	case s.ID == 0 || s.Added != nil && s.Added.Address == "":
		return errors.New("a server has no ID or no address")
	case s.Order != nil && !slices.Contains([]consensus.AdminState{consensus.AdminStateUp, consensus.AdminStateDrain, consensus.AdminStateDown}, s.Order.Kind):
		return fmt.Errorf("unknown admin state %q", s.Order.Kind)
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
	Servers int       `json:"servers"` // servers and addresses with runtime changes
	Zones   int       `json:"keyval_zones"`
	Entries int       `json:"keyval_entries"`
	Keys    int       `json:"keys"`
	Changes int       `json:"history_entries"`
}

// Summary counts what b holds.
func (b *Backup) Summary() Summary {
	s := Summary{Created: b.Created, Version: b.Version, Cluster: b.Cluster, Node: b.Node, Stale: b.Stale,
		Zones: len(b.Zones), Keys: len(b.StickyKeys) + len(b.TicketKeys), Changes: len(b.History)}
	for _, u := range b.Upstreams {
		s.Servers += len(u.Servers)
	}
	for _, entries := range b.Zones {
		s.Entries += len(entries)
	}
	return s
}
