package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/members"
)

// A server is probed before it gets a request, because a frozen node would run the request whenever it resumes.

// fitness ranks the result of a probe.
type fitness uint8

const (
	unusable fitness = iota // no response, or none from this cluster
	starting
	refusing // it still gets the request, so that the audit log names the operation that was refused
	impaired
	healthy
)

// probeResult is what a probe has learned about a server.
type probeResult struct {
	server  *server
	fitness fitness
	problem error // nil if the server is healthy
	nodeIDs []string
}

var errSilent = errors.New("no response in time; the node is frozen or overloaded, or a firewall drops the connection")

// probe asks a server for the state of its node.
func (r *Remote) probe(ctx context.Context, s *server) probeResult {
	p := probeResult{server: s}
	var nodes []members.Member
	answer, err := r.send(ctx, s, &call{spec: members.ListEndpoint.Spec(), body: admin.None{}})
	if err == nil {
		err = answer.decodeInto(&nodes)
	}
	self := slices.IndexFunc(nodes, func(m members.Member) bool { return m.Self })
	switch code := admin.CodeOf(err); {
	case code == admin.NotReady:
		p.fitness = starting
	case code == admin.NotFound: // the URL has a wrong path
	case code != "":
		p.fitness = refusing
	case err != nil:
	case self < 0:
		err = errNotWeir
	default:
		p.fitness = healthy
		if reason := nodes[self].Capabilities.Lacks(capability.Current | capability.CanStore); reason != "" {
			p.fitness = impaired
			err = fmt.Errorf("node %s %s", nodes[self].DisplayName(), reason)
		}
		for i := range nodes {
			p.nodeIDs = append(p.nodeIDs, nodes[i].ID)
		}
	}
	p.problem = err
	return p
}

// selectServer returns the current server or, if that has been tried, the fittest of the others.
func (r *Remote) selectServer(ctx context.Context, tried map[*server]bool, needsHealthy bool) (*server, error) {
	if r.current != nil && !tried[r.current] {
		return r.current, nil
	}
	candidates := slices.DeleteFunc(slices.Clone(r.servers), func(s *server) bool { return tried[s] })
	best := r.probeServers(ctx, candidates, needsHealthy)
	if best.fitness != healthy {
		r.noHealthyServerAt = time.Now()
	}
	if best.fitness == unusable || (needsHealthy && best.fitness != healthy) {
		return nil, r.unreachableError()
	}
	if best.fitness == healthy && (r.cluster.server == nil || r.cluster.server == best.server) {
		r.cluster.server = best.server
		r.cluster.nodeIDs = best.nodeIDs
	}
	for _, s := range r.servers {
		isSkipped := tried[s] || slices.Index(candidates, s) < slices.Index(candidates, best.server)
		if isSkipped && r.OnFailover != nil {
			r.OnFailover(fmt.Sprintf("%s: %v; using %s", s.url, s.problem, best.server.url))
		}
	}
	r.current = best.server
	return best.server, nil
}

// probeServers probes the candidates, each with a head start on the next, until one is healthy. It returns the fittest.
// hasFallback says that the caller has an answer already.
func (r *Remote) probeServers(ctx context.Context, candidates []*server, hasFallback bool) (best probeResult) {
	var probes task.Group
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan probeResult, len(candidates))
	var lastStart time.Time
	for started, ended := 0, 0; ended < len(candidates) && best.fitness != healthy; {
		wait := lastServerTimeout
		if started < len(candidates) {
			s := candidates[started]
			s.problem = errSilent
			probes.Go(func() { results <- r.probe(ctx, s) })
			started++
			lastStart = time.Now()
		}
		if started < len(candidates) {
			wait = probeHeadStart
		} else if hasFallback || best.fitness != unusable {
			wait = failoverTimeout
		}
		select {
		case p := <-results:
			ended++
			r.rejectOtherCluster(&p)
			p.server.problem = p.problem
			if p.fitness > best.fitness {
				best = p
			}
		case <-time.After(wait - time.Since(lastStart)):
			if started == len(candidates) {
				return best
			}
		}
	}
	return best
}

// rejectOtherCluster makes a server unusable if it shares no node with the one that the command began with. A repeated write would
// take effect on both.
func (r *Remote) rejectOtherCluster(p *probeResult) {
	if r.cluster.server == nil || r.cluster.server == p.server || p.nodeIDs == nil {
		return
	}
	if !slices.ContainsFunc(p.nodeIDs, func(id string) bool { return slices.Contains(r.cluster.nodeIDs, id) }) {
		p.fitness = unusable
		p.problem = fmt.Errorf("it is not in the same cluster as %s", r.cluster.server.url)
	}
}

// demote records why a server has failed, and makes it the last choice.
func (r *Remote) demote(s *server, problem error) {
	s.problem = problem
	r.servers = append(slices.DeleteFunc(r.servers, func(other *server) bool { return other == s }), s)
}

// unreachableError returns the error that lists the problem of each server.
func (r *Remote) unreachableError() error {
	var causes []any
	var urls []string // neighbors with the same problem share one message
	for i, s := range r.servers {
		urls = append(urls, s.url)
		problem := s.problem
		if i+1 < len(r.servers) && fmt.Sprint(r.servers[i+1].problem) == fmt.Sprint(problem) {
			continue
		}
		if admin.CodeOf(problem) != "" { // its code must not become the code of the call
			problem = errors.New(problem.Error())
		}
		causes = append(causes, fmt.Errorf("%s: %w", strings.Join(urls, ", "), problem))
		urls = nil
	}
	format := "%w"
	if len(r.servers) > 1 {
		format = "no server is usable: %w" + strings.Repeat("; %w", len(causes)-1)
	}
	return &UnreachableError{Err: fmt.Errorf(format, causes...)}
}

// sendWatching is send, but gives up on a server that stops responding to other requests. An operation itself may take minutes.
func (r *Remote) sendWatching(ctx context.Context, s *server, c *call) (*reply, error) {
	timeout := failoverTimeout
	if len(r.servers) == 1 {
		timeout = lastServerTimeout
	}
	var watcher task.Group
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() {
		for tick.Sleep(ctx, livenessInterval) {
			limit, stop := context.WithTimeout(ctx, timeout)
			_, _ = r.send(limit, s, &call{spec: admin.AccessEndpoint.Spec(), body: admin.None{}}) // even a failure is a sign of life
			if limit.Err() != nil {
				cancel()
			}
			stop()
		}
	})
	return r.send(ctx, s, c)
}
