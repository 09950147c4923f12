// Package configdiff compares two configurations by behavior, for "weir config diff --effective".
//
// It finds requests that stand for all others, routes each in both configurations with package route, and compares the settings of the two
// locations that it reaches. The model has already applied inheritance and defaults. Its fields are visited by reflection, so a new
// directive is compared without a change here; fields.go only gives it a better name and a category.
//
//	compare.go     the steps, and the settings outside of servers
//	report.go      the result, its order and its groups
//	host.go        pairs the servers that get the same host name
//	path.go        pairs the locations that get the same path
//	server.go      compares two servers
//	location.go    compares two locations
//	shadow.go      finds the edited locations that others take requests from
//	pass.go        compares proxy_pass and its equivalents
//	mapping.go     computes the URI or the file for an example request
//	access.go      tells whether a change opens access
//	rewrite.go     set, if, rewrite and return
//	bypass.go      finds the steps that run ahead of access checks
//	rename.go      pairs the variables of set that were renamed
//	fields.go      the names and categories of the model's fields, and those that are not compared as they are
//	setting.go     compares the fields of two structs
//	format.go      turns a field into settings
//	definition.go  what settings refer to by name: variables, upstreams, zones and log formats
package configdiff
