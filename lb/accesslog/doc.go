// Package accesslog writes the access log: one line for each request or
// stream session, in the form of a `log_format`, to files, to files named by
// variables, or to syslog.
//
// A Set belongs to one configuration. It compiles formats and opens sinks
// once, however many locations name them, so that all lines of a file pass
// through one buffer. A Log is the `access_log` setting of one location.
// Writing allocates nothing in steady state: the line is put together in a
// pooled buffer without any lock and handed to the sink as a whole.
//
//	log.go     the line of a request, by format.go, for each directive of its location
//	batch.go   a file without buffer=: lines that come together leave together
//	buffer.go  holds lines back, for buffer= and for batch.go, and writes to a File of package errorlog
//	named.go   files named by variables
//	sink.go    syslog, and what is told of logs that fail
//	set.go     opens all these
package accesslog
