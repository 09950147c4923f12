package rollreport

import (
	"regexp"
	"time"
)

// Progress is a Roll without most of its servers.
type Progress struct {
	Upstream  string        `json:"upstream"`
	ID        string        `json:"id"`
	State     State         `json:"state"`
	Reason    string        `json:"reason,omitempty"`
	Actor     string        `json:"actor"`
	StartedAt time.Time     `json:"started_at"`
	UpdatedAt time.Time     `json:"updated_at"`
	Total     int           `json:"total"`  // the number of servers
	Phases    map[Phase]int `json:"phases"` // how many are in each phase
	// Current holds the first maxCurrentServers that are in progress or have failed.
	Current []Server `json:"current"`
}

const maxCurrentServers = 20

// Progress summarizes a roll that the cluster has stored.
func (r *Roll) Progress() Progress {
	p := Progress{
		Upstream:  r.Upstreams[0],
		ID:        r.ID,
		State:     r.State,
		Reason:    r.Reason,
		Actor:     r.Actor,
		StartedAt: r.StartedAt,
		UpdatedAt: r.UpdatedAt,
		Total:     len(r.Servers),
		Phases:    map[Phase]int{},
		Current:   []Server{},
	}
	for _, s := range r.Servers {
		p.Phases[s.Phase]++
		if (s.Phase.InProgress() || s.Phase == ServerFailed) && len(p.Current) < maxCurrentServers {
			p.Current = append(p.Current, s)
		}
	}
	return p
}

// StoppedID replaces a roll's ID in the markers of the servers that it has not restored when it ends.
const StoppedID = "stopped"

var markerPattern = regexp.MustCompile(`^roll ([0-9a-f]{8}|` + StoppedID + `)(?:;|$)`)

// IDInMarker returns the ID of the roll that has set an admin state with the given reason, or "" if none has.
func IDInMarker(reason string) string {
	if parts := markerPattern.FindStringSubmatch(reason); parts != nil {
		return parts[1]
	}
	return ""
}
