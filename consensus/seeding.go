package consensus

import "github.com/weir-lb/weir/config"

// MarkSeeded records that an upstream's state file has been imported. From then on only the log defines its servers,
// and the possibly older file of a node that joins later is ignored.
type MarkSeeded struct {
	Upstream config.UpstreamKey `json:"upstream"`
	// Once rejects the change, and the batch that contains it, if the upstream is already seeded. If nodes have
	// different files, the first one wins.
	Once bool `json:"once,omitempty"`
}

func (m *MarkSeeded) apply(d *draft) *refusal {
	e, _ := d.upstreams.Get(m.Upstream)
	switch {
	case m.Upstream == "":
		return refuse(Invalid, "an upstream has a name")
	case e.Seeded && m.Once:
		return refuse(Exists, "the servers of upstream %q have been taken over already", m.Upstream)
	case e.Seeded:
		return nil
	}
	e.Seeded, e.Modified = true, d.index
	d.upstreams = d.upstreams.with(m.Upstream, e)
	return nil
}
