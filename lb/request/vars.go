package request

import (
	"strconv"

	"github.com/weir-lb/weir/lb/variable"
)

// Env provides the values of process-wide variables.
type Env struct {
	Hostname string
	PID      int
	Version  string // weir's version
	// Counts returns the current connection counts. It must be safe for concurrent use. If it is nil, the
	// $connections_… variables are not defined.
	Counts func() (active, reading, writing, waiting int64)
}

// AddVariables registers all HTTP request variables. Their formats match nginx's.
func AddVariables(t *variable.Table, env Env) {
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

// getter is a variable.Getter specialized to *Request.
type getter func(r *Request) (value []byte, found bool)

// addVar registers a read-only variable. In an HTTP configuration, every Source is a *Request.
func addVar(t *variable.Table, name string, get getter) {
	t.Add(variable.Variable{Name: name, Get: func(s variable.Source) ([]byte, bool) {
		return get(s.(*Request))
	}})
}

// addCachedVar is like addVar but computes the value once per request.
func addCachedVar(t *variable.Table, name string, get getter) {
	t.AddCached(name, func(s variable.Source) ([]byte, bool) { return get(s.(*Request)) })
}

// addGuardedVar is like addVar for a variable that evaluates a template from the configuration; see variable.Guard.
func addGuardedVar(t *variable.Table, name string, get getter) {
	t.Add(variable.Variable{Name: name, Get: variable.Guard(name, func(s variable.Source) ([]byte, bool) { return get(s.(*Request)) })})
}

// addPrefixVars registers the variables that start with prefix. get creates the getter from the rest of the name.
func addPrefixVars(t *variable.Table, prefix string, get func(rest string) getter) {
	t.AddPrefix(prefix, func(rest string) variable.Variable {
		g := get(rest)
		return variable.Variable{Get: func(s variable.Source) ([]byte, bool) { return g(s.(*Request)) }}
	})
}

// formatInt returns n in decimal, allocated from the arena if necessary.
func (r *Request) formatInt(n int64) ([]byte, bool) {
	if 0 <= n && n < 10 {
		return digits[n : n+1 : n+1], true
	}
	return r.arena.Commit(strconv.AppendInt(r.arena.Scratch(), n, 10)), true
}

var digits = []byte("0123456789")

// addProcessVars registers the process-wide variables.
func addProcessVars(t *variable.Table, env Env) {
	for name, text := range map[string]string{
		"hostname":      env.Hostname,
		"pid":           strconv.Itoa(env.PID),
		"nginx_version": env.Version, // for log formats that use it; reports weir's version
		"weir_version":  env.Version,
	} {
		value := []byte(text)
		addVar(t, name, func(*Request) ([]byte, bool) { return value, true })
	}
	if env.Counts == nil {
		return
	}
	addVar(t, "connections_active", func(r *Request) ([]byte, bool) {
		n, _, _, _ := env.Counts()
		return r.formatInt(n)
	})
	addVar(t, "connections_reading", func(r *Request) ([]byte, bool) {
		_, n, _, _ := env.Counts()
		return r.formatInt(n)
	})
	addVar(t, "connections_writing", func(r *Request) ([]byte, bool) {
		_, _, n, _ := env.Counts()
		return r.formatInt(n)
	})
	addVar(t, "connections_waiting", func(r *Request) ([]byte, bool) {
		_, _, _, n := env.Counts()
		return r.formatInt(n)
	})
}
