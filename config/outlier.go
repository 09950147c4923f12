package config

import (
	"cmp"
	"strings"
	"time"
)

// OutlierDetection holds the outlier_detection directive of an upstream.
type OutlierDetection struct {
	ErrorMargin  int // eject a server whose error rate exceeds the other servers' by this many percentage points; 0 disables
	LatencyRatio int // a server is an outlier if its latency exceeds this multiple of the other servers' median; 0 disables the test
	MinRequests  int
	// EjectionTime is the length of a first ejection. It doubles with each further one, up to MaxEjectionTime.
	EjectionTime, MaxEjectionTime time.Duration
	MaxEjectedPercent             int
	SlowStart                     time.Duration
}

// Enabled reports whether the upstream has an outlier_detection directive.
func (o *OutlierDetection) Enabled() bool { return o.MaxEjectedPercent > 0 }

// RetryBudget holds the retry_budget directive of an upstream.
type RetryBudget struct {
	Percent    int // retries allowed, as a percentage of recent requests; 0 without the directive
	MinRetries int // retries that are allowed regardless of the number of requests
}

func outlierDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "outlier_detection", allowedContexts: InUpstream, allowedArgs: argsAny, apply: setOutlierDetection},
		{name: "retry_budget", allowedContexts: InUpstream, allowedArgs: args1 | args2, apply: setRetryBudget},
	}
}

// parseWholePercent parses a whole percentage from 1% to limit.
func parseWholePercent(s string, limit int) (int, bool) {
	digits, hasSign := strings.CutSuffix(s, "%")
	n, ok := parseNumber(digits)
	return n, ok && hasSign && n >= 1 && n <= limit
}

func setOutlierDetection(s *blockScope, d *Directive) error {
	o := OutlierDetection{ErrorMargin: 5, LatencyRatio: 3, MinRequests: 20, EjectionTime: 30 * time.Second, MaxEjectedPercent: 50, SlowStart: 10 * time.Second}
	if s.upstream.Stream {
		o.LatencyRatio = 0 // no latency test in stream: a session's duration is not a latency
	}
	seen := map[string]bool{}
	for _, p := range d.Args {
		name, value, _ := strings.Cut(p, "=")
		if seen[name] {
			return d.Pos.Errorf(`duplicate parameter "%s"`, p)
		}
		seen[name] = true
		switch want, ok := o.parseParam(name, value); {
		case want == "", name == "latency" && s.upstream.Stream:
			return invalidParam(d, p)
		case !ok:
			return d.Pos.Errorf(`invalid parameter "%s", it must be %s`, p, want)
		}
	}
	o.MaxEjectionTime = cmp.Or(o.MaxEjectionTime, max(5*time.Minute, o.EjectionTime))
	switch {
	case o.MaxEjectionTime < o.EjectionTime:
		return d.Pos.Errorf(`"max_time" must not be less than "time"`)
	case o.ErrorMargin == 0 && o.LatencyRatio == 0:
		return d.Pos.Errorf(`"outlier_detection" needs "errors" or "latency"`)
	}
	s.upstream.Outlier = o
	return nil
}

// parseParam parses one parameter of outlier_detection. want describes its valid values, for the error message, and is
// empty for an unknown name.
func (o *OutlierDetection) parseParam(name, value string) (want string, ok bool) {
	duration := func(to *time.Duration, least time.Duration) (string, bool) {
		*to, ok = parseTime(value, false)
		return "a time from " + least.String() + " to 1d", ok && *to >= least && *to <= 24*time.Hour
	}
	switch name {
	case "errors":
		o.ErrorMargin, ok = parseWholePercent(value, 99)
		if value == "off" {
			o.ErrorMargin = 0
			ok = true
		}
		return `from 1% to 99%, or "off"`, ok
	case "latency":
		o.LatencyRatio, ok = parseNumber(value)
		if value == "off" {
			o.LatencyRatio = 0
		}
		return `a whole factor from 2 to 1000, or "off"`, value == "off" || (ok && o.LatencyRatio >= 2 && o.LatencyRatio <= 1000)
	case "min_requests":
		o.MinRequests, ok = parseNumber(value)
		return "a number of at least 1", ok && o.MinRequests > 0
	case "max_ejected":
		o.MaxEjectedPercent, ok = parseWholePercent(value, 99)
		return "from 1% to 99%", ok
	case "time":
		return duration(&o.EjectionTime, time.Second)
	case "max_time":
		return duration(&o.MaxEjectionTime, time.Second)
	case "slow_start":
		return duration(&o.SlowStart, 0)
	}
	return "", false
}

func setRetryBudget(s *blockScope, d *Directive) error {
	b := RetryBudget{MinRetries: 10}
	ok := false
	b.Percent, ok = parseWholePercent(d.Args[0], 100)
	if !ok {
		return d.Pos.Errorf(`invalid value "%s" in "%s" directive, it must be from 1%% to 100%%`, d.Args[0], d.Name)
	}
	if len(d.Args) == 2 {
		value, named := strings.CutPrefix(d.Args[1], "min=")
		b.MinRetries, ok = parseNumber(value)
		if !named || !ok {
			return invalidParam(d, d.Args[1])
		}
	}
	s.upstream.RetryBudget = b
	return nil
}
