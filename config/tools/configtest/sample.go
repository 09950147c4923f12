package configtest

import (
	"cmp"
	"net/http"
	"path"
	"slices"
	"strings"
)

// A route gets testsPerRoute tests of logged requests, then those for a new file extension, and at last only those with a new outcome.
const (
	testsPerRoute      = 3
	maxTestsExtensions = 8
	maxTestsPerRoute   = 12
	maxUnusedPerRoute  = 200 // requests that were tried in vain, for each logged status
)

// sample holds the tests of one route.
type sample struct {
	route
	tests  []sampledTest
	unused map[int]int // by logged status

	errorTest, uploadTest derivedTest
}

type sampledTest struct {
	outcome
	extension         string
	requestLine, text string
}

// derivedTest is a variation of a logged request, which checks what a log seldom shows.
type derivedTest struct {
	isTried bool
	text    string // empty if there is nothing to check
}

// outcome is what a test must reproduce of the logged request.
type outcome struct {
	route
	status, loggedStatus int
	upstream             string
	isUpload, differs    bool
}

func (t *trial) outcome() outcome {
	o := outcome{
		route:        routeOf(t.result),
		status:       t.result.Status,
		loggedStatus: unconditionalStatus(t.entry.Status),
		isUpload:     slices.Contains([]string{http.MethodPost, http.MethodPut, http.MethodPatch}, t.entry.Method),
		differs:      t.verdict == different,
	}
	if t.result.Backend != nil {
		o.upstream = t.result.Backend.Upstream
	}
	return o
}

// extension returns that of the requested file, by which regular expressions often select locations.
func (t *trial) extension() string {
	isMissingFile := t.result.SeeksFiles && t.result.Status == http.StatusNotFound
	if t.result.Backend != nil || isMissingFile {
		return ""
	}
	return path.Ext(t.entry.fileName())
}

// needs reports whether the route should get another test of this kind.
func (s *sample) needs(want outcome, extension string) bool {
	limit := maxTestsPerRoute
	for _, have := range s.tests {
		switch {
		case have.outcome != want:
		case have.extension == extension:
			return len(s.tests) < testsPerRoute
		default:
			limit = maxTestsExtensions
		}
	}
	return len(s.tests) < limit
}

// isTestable reports whether a test can expect the logged status. It must not record that a request passes a lost rule.
func (t *trial) isTestable() bool {
	logged := t.entry.Status
	isGatewayError := t.verdict == proxied && (logged == http.StatusBadGateway || logged == http.StatusGatewayTimeout)
	isFailedCondition := t.verdict == same && logged >= 400 && logged != t.result.Status // 412 and 416 count as 200
	return !t.mayHaveLostRule() && !isGatewayError && !isFailedCondition
}

// addSample keeps a request as a test if its route needs one. One that may be another site's only tests the size of uploads.
func (p *Replay) addSample(t *trial, isOwn bool) {
	want := t.outcome()
	if !isOwn && !want.isUpload {
		return
	}
	s := p.samples[want.route]
	if s == nil {
		s = &sample{route: want.route, unused: map[int]int{}}
		p.samples[want.route] = s
		p.sampleOrder = append(p.sampleOrder, s)
	}
	needsTest := isOwn && t.isTestable() && s.needs(want, t.extension())
	needsUpload := want.isUpload && !want.differs && !s.uploadTest.isTried
	if (!needsTest && !needsUpload) || s.unused[t.entry.Status] == maxUnusedPerRoute {
		return
	}
	line := t.request.Method + " " + redactURL(t.request.URL)
	isKnown := slices.ContainsFunc(s.tests, func(have sampledTest) bool { return have.outcome == want && have.requestLine == line })
	if isKnown || len(line) > maxURLSize {
		return
	}
	for _, r := range p.redactedRequests(t.request, t.entry) {
		redacted := p.try(r, t.entry)
		if redacted.result == nil || redacted.outcome() != want {
			continue
		}
		if needsUpload {
			s.uploadTest = derivedTest{isTried: true, text: p.formatUploadTest(&redacted)}
		}
		if !needsTest {
			return
		}
		text := p.formatTest(&redacted)
		if text == "" {
			continue
		}
		s.tests = append(s.tests, sampledTest{outcome: want, extension: t.extension(), requestLine: line, text: text})
		if !s.errorTest.isTried && !want.differs && want.status == http.StatusOK {
			s.errorTest = derivedTest{isTried: true, text: p.formatErrorTest(&redacted)}
		}
		return
	}
	s.unused[t.entry.Status]++
}

// testFile returns all tests, ordered by route.
func (p *Replay) testFile() (text string, count int) {
	slices.SortStableFunc(p.sampleOrder, func(a, b *sample) int {
		return cmp.Or(strings.Compare(a.server, b.server), a.serverLine-b.serverLine,
			strings.Compare(a.firstLocation, b.firstLocation), strings.Compare(a.location, b.location))
	})
	var tests []string
	for _, s := range p.sampleOrder {
		for _, t := range s.tests {
			tests = append(tests, t.text)
		}
		tests = append(tests, s.errorTest.text, s.uploadTest.text)
	}
	tests = slices.DeleteFunc(tests, func(text string) bool { return text == "" })
	return strings.Join(tests, "\n"), len(tests)
}
