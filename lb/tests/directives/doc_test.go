// Package directives tests what each directive and variable does, mostly with scripts that also run against nginx. The files access_*
// test authentication and the limits on requests and connections, and filter_* compression, ranges and the other response filters.
package directives
