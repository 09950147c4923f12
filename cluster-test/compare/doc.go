// Command compare runs nginx and weir on the same made-up configurations, sends both the same made-up requests, and
// tells what they do differently: in status, fields and body, in what the upstream server saw, in whether a piece of a
// reply came before the next one was sent, and in whether a client that leaves takes its upstream exchange with it.
//
// A case is a configuration with its requests, made from a number: the same number is the same case. What differs is
// tried once more, made as small as it still differs, and printed with that number. Differences that are meant stand in
// known.go with their reason.
//
//	sample.go   what is written behind each directive of weir's table; the others and why they are left out
//	conf.go     configurations
//	focus.go    cases about one subject: set, derived variables, non-ASCII text, subrequests
//	request.go  requests, and the replies of the upstream server to them
//	origin.go   the upstream server
//	client.go   the client, by HTTP/1.1, TLS and HTTP/2
//	proxy.go    nginx and weir as processes
//	trial.go    one case on both, and the difference
//	shrink.go   making a case smaller
//
// Each number also stands for a case of stream: TCP, TLS and UDP sessions, compared by the bytes that arrive, the backend
// that answers and the access log.
//
//	stream_conf.go     configurations
//	stream_session.go  sessions and their client
//	stream_backend.go  the backends
//	stream.go          one case on both, the known differences, and making a case smaller
//
// The test TestNoRequestCrashes (`make crash`) uses the same parts without nginx, to look for configurations in which a request
// ends the process or exhausts its memory.
package main
