package main

import (
	"regexp"
	"slices"
	"strings"
)

// correction is a result that a release has changed on purpose. If users must act on it, the upgrade notes must list it.
type correction struct {
	release version
	matches func(finding) bool // it must not match more than the release has changed
}

func corrections() []correction {
	return []correction{
		{release: version{0, 4, 0}, matches: separatesHostsAndUsers},
		{release: version{0, 4, 0}, matches: distrustsPublicProxy},
	}
}

// isCorrected reports whether a release after the earlier build, up to the later one, has corrected the result.
func (c *comparison) isCorrected(f finding) bool {
	return slices.ContainsFunc(corrections(), func(entry correction) bool {
		isBetween := slices.Compare(c.before.version[:], entry.release[:]) < 0 && slices.Compare(entry.release[:], c.after.version[:]) <= 0
		return isBetween && entry.matches(f)
	})
}

// separatesHostsAndUsers matches a response that a cache used to share between hosts or users whom the backend can tell apart.
func separatesHostsAndUsers(f finding) bool {
	sendsHost := regexp.MustCompile(`proxy_set_header (Host \$|.*\$(host|http_host|server_name)\b)`).MatchString(f.conf)
	hasLogin := regexp.MustCompile(`auth_basic_user_file |auth_request /`).MatchString(f.conf)
	return f.isRefetched && (sendsHost || hasLogin) && strings.Contains(f.conf, "proxy_cache CACHE;")
}
