package rollout

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"

	"github.com/weir-lb/weir/node/admin"
)

// MatchEndpoint lets a viewer check for drift. It never returns a hash, with which a password in the files could be guessed offline.
var MatchEndpoint = admin.Endpoint[admin.None, Match]{
	Method:  "GET",
	Path:    "/config/match",
	Role:    admin.RoleViewer,
	Right:   admin.RightRead,
	Mode:    admin.ReadReplicated,
	Summary: "Test whether the files of the current version have a hash",
	Query:   []string{"hash", "lf_hash"},
}

// Match is the result of comparing the current version with the hashes of bundle.Bundle.ContentHashes.
type Match struct {
	Version      int  `json:"version"` // the current version, or 0 if there is none
	Matches      bool `json:"matches"`
	OnlyLineEnds bool `json:"only_line_ends,omitempty"` // the files differ in nothing else
}

func (s *Service) handleMatch(r *admin.Request, _ admin.None) (Match, error) {
	if raw, err := hex.DecodeString(r.Params["hash"]); err != nil || (len(raw) > 0 && len(raw) != sha256.Size) {
		return Match{}, admin.Errorf(admin.BadRequest, `invalid "hash": want 64 hexadecimal digits`)
	}
	v, b, err := s.loadVersion(0)
	if v == nil && admin.CodeOf(err) == admin.NotFound {
		return Match{}, nil
	}
	if err != nil {
		return Match{}, err
	}
	equals := func(param, hash string) bool {
		return subtle.ConstantTimeCompare([]byte(r.Params[param]), []byte(hash)) == 1
	}
	exact, withLF := b.ContentHashes()
	m := Match{Version: v.Number, Matches: equals("hash", exact)}
	m.OnlyLineEnds = !m.Matches && equals("lf_hash", withLF)
	return m, nil
}
