package configtest

import (
	"maps"
	"regexp"
	"slices"

	"github.com/weir-lb/weir/config"
)

// variableSet is a set of lower-case variable names.
type variableSet map[string]bool

// isUsedIn reports whether a text has a variable of the set.
func (set variableSet) isUsedIn(text config.Text) bool {
	return slices.ContainsFunc(variablePattern.FindAllString(text.Value, -1), func(v string) bool { return set[variableName(v)] })
}

// variableGraph maps each variable to those that are computed from it.
type variableGraph map[string][]string

func newVariableGraph(h *config.HTTP) variableGraph {
	g := variableGraph{"http_referer": {"invalid_referer"}, "http_user_agent": {"ancient_browser", "modern_browser", "msie"}}
	for _, m := range h.Maps {
		g.add(m.Name, m.Source, m.Default)
		for _, entry := range m.Entries {
			g.add(m.Name, entry.Value)
			if entry.Regex != nil {
				g.addCaptures(*entry.Regex, m.Source)
			}
		}
	}
	for _, geo := range h.Geos {
		g.add(geo.Name, geo.Source, config.Text{Value: "$remote_addr"})
	}
	for _, split := range h.SplitClients {
		g.add(split.Name, split.Source)
	}
	for _, s := range h.Servers {
		g.addScript(s.Rewrite, config.Text{})
		for _, l := range allLocations(s.Locations, nil) {
			g.addScript(l.Rewrite, config.Text{})
		}
	}
	return g
}

func (g variableGraph) add(name string, sources ...config.Text) {
	for _, text := range sources {
		for _, reference := range variablePattern.FindAllString(text.Value, -1) {
			source := variableName(reference)
			g[source] = append(g[source], variableName(name))
		}
	}
}

var namedCapture = regexp.MustCompile(`\(\?P?[<'](\w+)`)

func (g variableGraph) addCaptures(regex config.Regex, subject config.Text) {
	for _, match := range namedCapture.FindAllStringSubmatch(regex.Pattern, -1) {
		g.add(match[1], subject)
	}
}

func (g variableGraph) addScript(script []config.RewriteInstruction, condition config.Text) {
	for _, step := range script {
		switch step := step.(type) {
		case *config.Set:
			g.add(step.Name, step.Value, condition)
		case *config.If:
			g.addCaptures(step.Condition.Regex, step.Condition.Variable)
			g.addScript(step.Body.Rewrite, step.Condition.Variable)
		}
	}
}

// withDerived returns the variables and all that are computed from them.
func (g variableGraph) withDerived(variables variableSet) variableSet {
	set := maps.Clone(variables)
	for queue := slices.Collect(maps.Keys(set)); len(queue) > 0; queue = queue[1:] {
		for _, name := range g[queue[0]] {
			if !set[name] {
				set[name] = true
				queue = append(queue, name)
			}
		}
	}
	return set
}

// varyingVariables returns the variables whose values differ between runs or machines, or that tell the name of an upstream or its chosen
// server.
func varyingVariables() variableSet {
	return setOf(`request_id msec time_iso8601 time_local date_gmt date_local request_time connection_time hostname pid nginx_version weir_version
		connections_active connections_reading connections_writing connections_waiting otel_trace_id otel_span_id uid_set realpath_root
		proxy_host proxy_port upstream_addr upstream_last_addr upstream_last_server_name upstream_connect_time upstream_header_time
		upstream_response_time upstream_queue_time upstream_bytes_sent sent_http_etag sent_http_last_modified sent_http_content_length`)
}

// machineVariables returns the variables that may be empty on another machine, because it lacks a file.
func machineVariables(h *config.HTTP) variableSet {
	set := variableSet{"realpath_root": true}
	for _, database := range h.Databases {
		for _, v := range database.Vars {
			set[variableName(v.Name)] = true
		}
	}
	return set
}

// allLocations returns the locations, those nested in them, and the bodies of "if" in all of them and in script.
func allLocations(locations []*config.Location, script []config.RewriteInstruction) (all []*config.Location) {
	for _, step := range script {
		if branch, ok := step.(*config.If); ok {
			all = append(all, branch.Body)
		}
	}
	for _, l := range locations {
		all = append(append(all, l), allLocations(l.Locations, l.Rewrite)...)
	}
	return all
}
