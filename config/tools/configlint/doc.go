// Package configlint finds risky patterns in a valid configuration, and the differences from nginx that apply to it, for
// "weir config lint". A rule reports only what follows from the configuration alone, whatever the backends do.
//
//	lint.go         the list of rules, and their findings
//	block.go        the two views that rules have: blocks with their inherited settings, and directives as written
//	silence.go      the comments that silence findings
//	access.go       rules for access control; override.go has the one for regular expression locations
//	paths.go        rules for the mapping of paths to files and to backends
//	headers.go      rules for headers and redirects
//	backend.go      rules for the choice of a backend
//	example.go      builds a text that a regular expression matches
//	differences.go  decides where a difference from nginx applies
//
// These patterns of Gixy and the nginx wiki have no rule, because correct configurations have them too:
//
//   - "proxy_set_header Host $http_host": applications on a port other than 80 or 443 need it.
//   - PHP without try_files: PHP-FPM runs only PHP files by default, and they may be on another machine.
//   - stub_status without deny, and a public resolver: the risk depends on the network.
//   - "valid_referers none", "server_tokens on" and old TLS versions: they are a matter of policy.
//   - root in a location, and most uses of "if": they work as written.
//
// A new rule needs a section with an example in docs/reference/lint.md, and a row in TestRuleExamples, which serves that example.
// Its time must not grow with the product of a list's length and the number of blocks that inherit the list.
package configlint
