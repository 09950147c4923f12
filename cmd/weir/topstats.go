package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/control"
)

// topStats is the activity between two samples, as `weir top` shows it.
type topStats struct {
	Who         string          `json:"who"`
	Time        time.Time       `json:"time"`
	Requests    float64         `json:"requests_per_second"`
	Connections float64         `json:"connections_per_second"` // newly opened
	Busy        int64           `json:"requests_in_work"`
	Open        int64           `json:"connections"`
	Idle        int64           `json:"idle_connections"`
	Troubles    []statusProblem `json:"troubles"`
	Groups      []upstreamRates `json:"upstreams"`
}

// upstreamRates is the activity of an upstream.
type upstreamRates struct {
	Name    string      `json:"name"`
	Queued  int         `json:"queued"`
	Servers []peerRates `json:"servers"`
}

// peerRates is the activity of one peer.
type peerRates struct {
	Addr     string  `json:"addr"`
	State    string  `json:"state"`
	Requests float64 `json:"requests_per_second"`
	Errors   float64 `json:"errors_per_second"` // 5xx responses, and attempts without a response
	MS       float64 `json:"response_ms"`       // mean latency, or 0 without responses
	Active   int     `json:"requests_in_work"`

	responses, milliseconds float64
}

// diffSamples computes the rates between two samples.
func diffSamples(before, now *sample) topStats {
	seconds := max(now.at.Sub(before.at).Seconds(), 0.001)
	a, b := &before.Traffic, &now.Traffic
	f := topStats{
		Who: now.nodeLabel(), Time: now.at, Requests: counterDelta(a.Requests, b.Requests) / seconds, Connections: counterDelta(a.Accepted, b.Accepted) / seconds,
		Busy: b.Busy, Open: b.Active, Idle: b.Idle, Troubles: now.Troubles, Groups: []upstreamRates{},
	}
	old := map[string]*control.Peer{}
	eachPeer(before.upstreams, func(u *control.Upstream, s *control.Server, p *control.Peer) { old[u.Name+" "+s.ID+" "+p.Addr] = p })
	for i := range now.upstreams {
		u := &now.upstreams[i]
		g := upstreamRates{Name: u.Name, Queued: u.Queued, Servers: []peerRates{}}
		eachPeer(now.upstreams[i:i+1], func(u *control.Upstream, s *control.Server, p *control.Peer) {
			was := old[u.Name+" "+s.ID+" "+p.Addr]
			if was == nil {
				was = &control.Peer{}
			}
			r := peerRates{Addr: p.Addr, State: p.State, Active: p.Active, responses: counterDelta(was.Replies, p.Replies), milliseconds: counterDelta(was.ResponseMS, p.ResponseMS)}
			r.Requests, r.Errors, r.MS = counterDelta(was.Requests, p.Requests)/seconds, counterDelta(was.Errors, p.Errors)/seconds, r.meanLatency()
			g.Servers = append(g.Servers, r)
		})
		f.Groups = append(f.Groups, g)
	}
	return f
}

func eachPeer(list []control.Upstream, do func(*control.Upstream, *control.Server, *control.Peer)) {
	for i := range list {
		for j := range list[i].Servers {
			s := &list[i].Servers[j]
			for k := range s.Peers {
				do(&list[i], s, &s.Peers[k])
			}
		}
	}
}

// counterDelta returns the increase of a counter. A smaller value means that the counter was reset.
func counterDelta[N int64 | uint64](before, now N) float64 {
	if now < before {
		return float64(now)
	}
	return float64(now - before)
}

func (r *peerRates) meanLatency() float64 { return r.milliseconds / max(r.responses, 1) }

// headerLines returns the summary of the node that precedes the table.
func (f *topStats) headerLines() []string {
	health := "all is well"
	if n := len(f.Troubles); n > 0 {
		health = f.Troubles[0].Text
		if n > 1 {
			health = fmt.Sprintf("%d things are not well: %s", n, health)
		}
	}
	return []string{
		printable(f.Who) + "  " + f.Time.Format(time.TimeOnly),
		printable(health),
		fmt.Sprintf("%s requests/s, %d in work; %d connections, %d idle, %s new/s", formatCompact(f.Requests), f.Busy, f.Open, f.Idle, formatCompact(f.Connections)),
		"",
	}
}

// table returns a header line, then a line for each upstream followed by one for each of its peers. Names are truncated
// to fit into columns (at least 80), unless columns is 0.
func (f *topStats) table(columns int) []string {
	const rest = " %-9s %7s %7s %7s %6s" // 41 columns
	names := max(columns, 80) - 41
	if columns == 0 {
		for _, g := range f.Groups {
			for i := range g.Servers {
				names = max(names, len(g.Servers[i].Addr)+2)
			}
		}
	}
	list := []string{fmt.Sprintf("%-*s"+rest, names, "UPSTREAM", "STATE", "REQ/S", "ERR/S", "MS", "ACTIVE")}
	row := func(name, state string, r *peerRates) {
		ms := "-"
		if r.responses > 0 {
			ms = formatCompact(r.meanLatency())
		}
		list = append(list, strings.TrimRight(fmt.Sprintf("%-*s"+rest, names, truncate(printable(name), names), printable(state), formatCompact(r.Requests), formatCompact(r.Errors), ms, fmt.Sprint(r.Active)), " "))
	}
	for _, g := range f.Groups {
		all, up := peerRates{}, 0
		for i := range g.Servers {
			s := &g.Servers[i]
			all.Requests, all.Errors, all.Active = all.Requests+s.Requests, all.Errors+s.Errors, all.Active+s.Active
			all.responses, all.milliseconds = all.responses+s.responses, all.milliseconds+s.milliseconds
			if s.State == "up" {
				up++
			}
		}
		name := g.Name
		if g.Queued > 0 {
			name += fmt.Sprintf(" (%d wait)", g.Queued)
		}
		row(name, fmt.Sprintf("%d/%d up", up, len(g.Servers)), &all)
		for i := range g.Servers {
			row("  "+g.Servers[i].Addr, g.Servers[i].State, &g.Servers[i])
		}
	}
	return list
}

// formatCompact formats a number with few digits.
func formatCompact(v float64) string {
	switch {
	case v == 0:
		return "0"
	case v < 10:
		return fmt.Sprintf("%.1f", v)
	case v < 1e5:
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.0fk", v/1000)
}
