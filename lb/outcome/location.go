package outcome

// Location names a location of a virtual server, as the statistics do.
type Location struct{ Server, Name string }

// LocationSample counts the requests for a location, with the parts that a single client can cause.
type LocationSample struct {
	Sample
	WorstClient Sample // the requests of the client address with the most failures
	Limited     uint64 // the part of Errors that limit_req or limit_conn has rejected
	Started     uint64 // including the requests that have not ended
	Earlier     uint64 // requests that began under an earlier configuration, and have ended since it was replaced
}

// InFlight returns the number of requests that have not ended.
func (s LocationSample) InFlight() uint64 { return s.Started - min(s.Started, s.Total()) }

// LocationSource counts requests by the location that their host and original path match, wherever they end.
type LocationSource interface {
	// Counts returns the requests since the last call with reset, by the locations of the configuration that served them.
	Counts(reset bool) map[Location]Sample
	// StartWatch begins to count the requests of later configurations by the locations of the active one.
	StartWatch()
	// Watched returns the counts since StartWatch.
	Watched() map[Location]LocationSample
	// StopWatch discards those counts, and releases the earlier configuration.
	StopWatch()
}

// Failures returns the number of clients that were not served.
func (s Sample) Failures() uint64 { return s.Errors + s.Rejected }

// FailureRate returns the share of Failures.
func (s Sample) FailureRate() Proportion { return Proportion{Hits: s.Failures(), Trials: s.Total()} }

// SelfRedirectRate returns the share of SelfRedirects.
func (s Sample) SelfRedirectRate() Proportion {
	return Proportion{Hits: s.SelfRedirects, Trials: s.Total()}
}
