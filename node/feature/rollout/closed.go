package rollout

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/node/admin"
)

// maxClosedLocationsBytes limits the names of a rollout's closed locations, because the catalog must fit into one write.
const maxClosedLocationsBytes = 16 << 10

// closedLocations names the locations that a version closes on purpose; see ApplyRequest. The watch leaves their requests out.
type closedLocations []string

func (names closedLocations) validate() error {
	switch {
	case slices.ContainsFunc(names, func(name string) bool { return strings.TrimSpace(name) == "" }):
		return admin.Errorf(admin.BadRequest, "the name of a closed location must not be empty")
	case len(strings.Join(names, " ")) > maxClosedLocationsBytes:
		return admin.Errorf(admin.BadRequest, "the names of the closed locations exceed %d KB; close them in several steps", maxClosedLocationsBytes>>10)
	}
	return nil
}

// contains reports whether a name has the form LOCATION or SERVER LOCATION for l. Spaces do not count. "^~" is optional, because a prefix
// cannot exist both with and without it.
func (names closedLocations) contains(l outcome.Location) bool {
	withoutSpaces := func(text string) string { return strings.Join(strings.Fields(text), "") }
	return slices.ContainsFunc(names, func(name string) bool {
		name = withoutSpaces(name)
		forms := []string{withoutSpaces(l.Name), withoutSpaces(strings.TrimPrefix(l.Name, "^~ "))}
		return slices.Contains(forms, name) || slices.Contains(forms, strings.TrimPrefix(name, l.Server))
	})
}

// removeFrom returns h without the requests for the closed locations.
func (names closedLocations) removeFrom(h trafficHistory) trafficHistory {
	if len(names) == 0 {
		return h
	}
	h = slices.Clone(h)
	for i := range h {
		requests := &h[i].Traffic[outcome.Requests]
		for l, sample := range h[i].locations {
			if names.contains(l) {
				*requests = requests.Since(sample)
			}
		}
	}
	return h
}

// splitWatched returns the counts since the activation of the locations that stay open, and of those that are closed.
func (s *Service) splitWatched(names closedLocations) (open, closed map[outcome.Location]outcome.LocationSample) {
	h, ok := s.Host.(locationHost)
	if !ok {
		return nil, nil
	}
	open = h.LocationOutcomes().Watched()
	closed = map[outcome.Location]outcome.LocationSample{}
	for l, sample := range open {
		if names.contains(l) {
			closed[l] = sample
			delete(open, l)
		}
	}
	return open, closed
}

// describe returns a clause for the summary of a watch, given the counts of the closed locations.
func (names closedLocations) describe(closed map[outcome.Location]outcome.LocationSample) string {
	const maxListed = 5
	switch {
	case len(names) == 0:
		return ""
	case len(closed) == 0:
		return "; no request was for a closed location"
	case len(closed) > maxListed:
		return fmt.Sprintf("; not watched: %d locations", len(closed))
	}
	var list []string
	for l := range closed {
		list = append(list, describeLocation(l))
	}
	slices.Sort(list)
	return "; not watched: " + strings.Join(list, ", ")
}
