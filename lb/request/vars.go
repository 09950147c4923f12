package request

import (
	"strconv"

	"github.com/weir-lb/weir/lb/variable"
)

// NginxVersion is the version of nginx that weir is compatible with.
const NginxVersion = "1.31.1"

// ProcessInfo provides the values of process-wide variables.
type ProcessInfo struct {
	Hostname string
	PID      int
	Version  string // weir's version
	// ConnCounts returns the current connection counts. It must be safe for concurrent use. If it is nil, the
	// $connections_… variables are not defined.
	ConnCounts func() (active, reading, writing, waiting int64)
}

// AddVariables registers all HTTP request variables. Their formats match nginx's.
func AddVariables(t *variable.Table, env ProcessInfo) {
	variable.AddTimeVariables(t)
	addDateVars(t)
	addProcessVars(t, env)
	addConnectionVars(t)
	addTCPVars(t)
	addTLVVars(t)
	addBrowserVars(t)
	addFastCGIVars(t)
	addTLSVars(t)
	addRequestLineVars(t)
	addURIVars(t)
	addFileVars(t)
	addBodyVars(t)
	addHeaderVars(t)
	addResponseVars(t)
	addUpstreamVars(t)
	addCacheVars(t)
	addLimitVars(t)
	addCaptureVars(t)
}

// varGetter is a variable.Getter specialized to *Request.
type varGetter func(r *Request) (value []byte, found bool)

// addVar registers a read-only variable. Its getter may assume a *Request, because that is the only variable.Source in
// an HTTP configuration.
func addVar(t *variable.Table, name string, get varGetter) {
	t.Add(variable.Variable{Name: name, Get: func(s variable.Source) ([]byte, bool) { return get(s.(*Request)) }})
}

// addCachedVar is like addVar but computes the value once per request.
func addCachedVar(t *variable.Table, name string, get varGetter) {
	t.AddCached(name, func(s variable.Source) ([]byte, bool) { return get(s.(*Request)) })
}

// addCycleGuardedVar is like addVar for a variable that evaluates a template from the configuration; see
// variable.GuardAgainstCycles.
func addCycleGuardedVar(t *variable.Table, name string, get varGetter) {
	t.Add(variable.Variable{Name: name, Get: variable.GuardAgainstCycles(name, func(s variable.Source) ([]byte, bool) { return get(s.(*Request)) })})
}

// addPrefixVars registers the variables that start with prefix. get creates the getter from the rest of the name.
func addPrefixVars(t *variable.Table, prefix string, get func(rest string) varGetter) {
	t.AddPrefix(prefix, func(rest string) variable.Variable {
		g := get(rest)
		return variable.Variable{Get: func(s variable.Source) ([]byte, bool) { return g(s.(*Request)) }}
	})
}

// formatInt returns n in decimal, allocated from the arena if necessary.
func (r *Request) formatInt(n int64) ([]byte, bool) {
	if 0 <= n && n < 10 {
		return decimalDigits[n : n+1 : n+1], true
	}
	return r.arena.CommitScratch(strconv.AppendInt(r.arena.Scratch(), n, 10)), true
}

var decimalDigits = []byte("0123456789")

func addProcessVars(t *variable.Table, env ProcessInfo) {
	for name, text := range map[string]string{
		"hostname":      env.Hostname,
		"pid":           strconv.Itoa(env.PID),
		"nginx_version": NginxVersion,
		"weir_version":  env.Version,
	} {
		value := []byte(text)
		addVar(t, name, func(*Request) ([]byte, bool) { return value, true })
	}
	if env.ConnCounts == nil {
		return
	}
	for i, state := range []string{"active", "reading", "writing", "waiting"} {
		addVar(t, "connections_"+state, func(r *Request) ([]byte, bool) {
			var n [4]int64
			n[0], n[1], n[2], n[3] = env.ConnCounts()
			return r.formatInt(n[i])
		})
	}
}

// SetCaptures implements variable.CaptureStore.
func (r *Request) SetCaptures(subject []byte, pairs []int) { r.Captures.Set(subject, pairs) }

// addCaptureVars registers $1 to $9, the groups of the last match.
func addCaptureVars(t *variable.Table) {
	for n := 1; n <= 9; n++ {
		addVar(t, strconv.Itoa(n), func(r *Request) ([]byte, bool) { return r.Captures.Group(n) })
	}
}
