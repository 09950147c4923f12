// Command compare is a differential tester. It runs nginx and weir on the same random configurations, sends both the
// same random requests, and reports differences in the status, headers and body, in what the upstream server received,
// in whether each response chunk arrived before the next was sent, and in whether a client disconnect aborts the
// upstream request.
//
// A case is a configuration and its requests, generated deterministically from a seed. A case that differs is rerun,
// minimized and printed with its seed. known.go recognizes the intentional differences, which package nginxdiff describes.
//
//	sample.go       sample arguments for each directive, and why the other directives are excluded
//	conf.go         configuration generator
//	focus.go        cases on one subject: set, derived variables, non-ASCII text, subrequests
//	request.go      requests and the upstream server's responses
//	cgi.go          cases for FastCGI, uwsgi and SCGI, compared by the parameters that the application sees
//	oddheader.go    unusual response headers of applications
//	application.go  cases with real PHP-FPM and uWSGI, which run the scripts in apps
//	http3.go        HTTP/3, which is compared with weir's HTTP/2; the cases of the three files above run over each protocol
//	origin.go       the upstream server
//	client.go       the client: HTTP/1.1, TLS and HTTP/2
//	proxy.go        nginx and weir as processes
//	trial.go        running one case on both and comparing the results
//	shrink.go       minimizing a case
//
// Each seed also generates a stream case: TCP, TLS and UDP sessions, compared by the bytes received, the backend that
// responds and the access log.
//
//	stream_conf.go     configuration generator
//	stream_session.go  sessions and their client
//	stream_backend.go  the backends
//	stream.go          running, comparing and minimizing a case; known differences
//
// TestNoRequestCrashes (`make fuzz-config`) uses the same generators without nginx, to find configurations in which a request
// crashes weir or exhausts its memory. TestNoConfigurationCrashes, also part of `make fuzz-config`, tries extreme numbers, nesting
// and includes with -t, reloads and runtime changes, under limits of memory and CPU time.
package main
