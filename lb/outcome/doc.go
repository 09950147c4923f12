// Package outcome defines what an error is, counts outcomes, and decides whether one group of clients fared worse than another.
//
// An attempt is classified once, when it ends. Everything that judges servers or versions uses that result, each with its own Criteria:
// the status, outlier detection, rolls, canary releases and the rollout watch. Only max_fails and retries have rules of their own, which
// are nginx's.
//
//	classify.go  Classify, the only definition of an error
//	counts.go    the attempts at one server; histogram.go has their response times, and window.go the recent ones
//	sample.go    what clients experienced, after retries; location.go has that by location
//	compare.go   the statistical test; stratum.go gives both groups the same mix of requests
package outcome
