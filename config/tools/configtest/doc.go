// Package configtest implements "weir config test"; docs/reference/config-tests.md defines the format.
//
//	parse.go      the test file
//	expect.go     what a test can expect, and where a result has it
//	run.go        runs tests
//	logread.go    reads access logs, and chooses the format of each line
//	logformat.go  splits a line by a log_format
//	logentry.go   the request that the values of a line describe
//	origin.go     the scheme, host and port of a logged request
//	trial.go      replays one logged request, and judges the result
//	replay.go     sums up the lines of the logs
//	site.go       what the log has checked of a server, and what varies in it
//	variables.go  which variables depend on which
//	sample.go     chooses the requests that become tests
//	redact.go     removes private values from them
//	generate.go   writes a test
//	observe.go    its expectations
package configtest
