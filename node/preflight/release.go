package preflight

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/feature/release"
)

// DroppedUpstreams describes each upstream of current that a canary release uses and that candidate lacks. It allows the two
// changes that make a promoted release permanent.
func DroppedUpstreams(releases []*release.Release, current, candidate *config.Config) (problems []string) {
	for _, r := range releases {
		if !r.ControlsRouting() {
			continue
		}
		for _, name := range []string{r.Upstream, r.To} {
			dropped := findUpstream(current, name)
			if dropped == nil || findUpstream(candidate, name) != nil {
				continue
			}
			problem := fmt.Sprintf("the version drops upstream %q, which the %s %s uses", name, r.State, r.Name())
			switch {
			case r.State != release.Promoted:
				problems = append(problems, problem+"; promote or abort the release first")
			case name == r.To && !hasServersOf(findUpstream(candidate, r.Upstream), dropped):
				problems = append(problems, fmt.Sprintf("%s; copy its servers into upstream %q, or abort the release first", problem, r.Upstream))
			}
		}
	}
	return problems
}

func findUpstream(cfg *config.Config, name string) *config.Upstream {
	for _, u := range cfg.Upstreams() {
		if u.Key() == config.UpstreamKey(name) {
			return u
		}
	}
	return nil
}

// hasServersOf reports whether stable, which may be nil, lists the servers of canary. It is false if canary has only servers
// that were added at run time.
func hasServersOf(stable, canary *config.Upstream) bool {
	if stable == nil || len(canary.Servers) == 0 {
		return false
	}
	for _, want := range canary.Servers {
		isSame := func(s config.UpstreamServer) bool {
			return s.Host == want.Host && s.Port == want.Port && s.Unix == want.Unix && s.Question() == want.Question()
		}
		if !want.Down && !slices.ContainsFunc(stable.Servers, isSame) {
			return false
		}
	}
	return true
}
