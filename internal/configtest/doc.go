// Package configtest implements "weir config test"; docs/reference/config-tests.md defines the format.
//
//	parse.go     the test file
//	expect.go    what a test can expect, and where a result has it
//	run.go       runs tests
//	logread.go   reads access logs
//	origin.go    the scheme, host and port of a logged request
//	replay.go    compares logged requests with the configuration
//	generate.go  writes some of them as tests
package configtest
