package audit

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// ListEndpoint is the operation of this feature.
var ListEndpoint = admin.Endpoint[admin.None, List]{
	Method:  "GET",
	Path:    "/audit",
	Role:    admin.RoleViewer,
	Right:   admin.RightManage,
	Summary: "List the entries of the audit log, newest first",
	Query:   []string{"since", "until", "person", "action", "target", "outcome", "limit"},
}

// List is the response of ListEndpoint.
type List struct {
	Entries []Entry `json:"entries"`
	More    bool    `json:"more,omitempty"` // older entries match too
	// Coverage lists the nodes that were asked. A missing node may have entries that it could not send to the others.
	admin.Coverage
	Warning string `json:"warning,omitempty"`
}

// Routes implements admin.Feature.
func (s *Service) Routes() []admin.Route { return []admin.Route{ListEndpoint.Handle(s.handleList)} }

func (s *Service) handleList(r *admin.Request, _ admin.None) (List, error) {
	filter, err := ParseFilter(r.Params, time.Now().UTC())
	if err != nil {
		return List{}, err
	}
	list := List{Coverage: s.catchUp(r.Context())}
	list.Entries, list.More = s.find(&filter, confirmedRole(r))
	if s.journal.path == "" {
		list.Warning = `the audit log is lost when weir stops, because the configuration has no "data" directive`
	}
	return list, nil
}

// confirmedRole returns the caller's role, or that of a viewer if this node cannot confirm the caller's credentials.
func confirmedRole(r *admin.Request) admin.Role {
	if r.PermitPart(r.Caller.Role, admin.RightManage) != nil {
		return admin.RoleViewer
	}
	return r.Caller.Role
}

// find returns the newest entries that match, as a reader with a role may see them.
func (s *Service) find(f *Filter, role admin.Role) (entries []Entry, more bool) {
	matching := slices.DeleteFunc(s.allRecords(), func(r *record) bool { return !f.matches(new(r.view(role))) })
	slices.SortFunc(matching, func(a, b *record) int { return cmp.Or(b.Time.Compare(a.Time), compareAge(b, a)) })
	entries = []Entry{}
	for _, r := range matching[:min(len(matching), f.Limit)] {
		entries = append(entries, r.view(role))
	}
	return entries, len(matching) > f.Limit
}

// The default and the maximum number of entries in a List.
const defaultLimit, maxLimit = 100, 10_000

// Filter selects entries. An empty field matches all.
type Filter struct {
	Since, Until time.Time // Until is exclusive
	Person       string
	Action       string // a name, or its part before the dot
	Target       string // a part of the target
	Outcome      admin.Outcome
	Limit        int
}

// ParseFilter parses the parameters of ListEndpoint. Times are relative to now, and in its time zone unless they name one.
func ParseFilter(p admin.Params, now time.Time) (Filter, error) {
	since, sinceErr := parseTime("since", p["since"], now)
	until, untilErr := parseTime("until", p["until"], now)
	limit, limitErr := p.Int("limit", defaultLimit, 1, maxLimit)
	outcomeErr := p.CheckOneOf("outcome", string(admin.Succeeded), string(admin.Failed), string(admin.Refused), string(admin.Unknown))
	f := Filter{
		Since:   since,
		Until:   until,
		Person:  p["person"],
		Action:  p["action"],
		Target:  p["target"],
		Outcome: admin.Outcome(p["outcome"]),
		Limit:   limit,
	}
	return f, cmp.Or(sinceErr, untilErr, limitErr, outcomeErr)
}

// parseTime parses a point in time, or how long ago it was. It returns the zero time for "".
func parseTime(name, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if number, isDays := strings.CutSuffix(text, "d"); isDays {
		if days, err := strconv.ParseUint(number, 10, 16); err == nil {
			return now.AddDate(0, 0, -int(days)), nil
		}
	}
	if age, err := time.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, admin.Errorf(admin.BadParameter,
		"invalid time %q for %s: want an age such as 90m or 7d, a date such as 2026-01-31, or a time such as 2026-01-31T08:00:00Z", text, name)
}

func (f *Filter) matches(e *Entry) bool {
	switch {
	case e.Time.Before(f.Since), !f.Until.IsZero() && !e.Time.Before(f.Until):
		return false
	case f.Person != "" && e.Person != f.Person:
		return false
	case f.Action != "" && e.Action != f.Action && !strings.HasPrefix(e.Action, strings.TrimRight(f.Action, ".*")+"."):
		return false
	case f.Outcome != "" && e.Outcome != f.Outcome:
		return false
	}
	return strings.Contains(e.Target, f.Target)
}
