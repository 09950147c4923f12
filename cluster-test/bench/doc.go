// Command bench compares weir's CPU cost per request with that of nginx, HAProxy and Caddy, over loopback.
//
// Each proxy runs one worker, pinned to the first CPU, in front of the same two backends. The backends and the load
// generator run on the other CPUs. The metric is the scheduler's run time for all of the proxy's threads, divided by
// the number of completed requests. It is far less sensitive to machine load than requests per second, which the load
// generator limits first. Every round runs all proxies, in reverse order in alternate rounds, and compares each with
// nginx in the same round. The output shows the median and interquartile range of these ratios.
//
// Files: main.go reads the options; run.go runs a benchmark; case.go lists the cases; proxy.go and conf*.go configure
// and start the proxies; load*.go generate load; scale*.go measure many sites and nodes; procstat.go reads the
// kernel's statistics; table.go prints results;
// balance*.go measure how well several nodes share an upstream, and chart.go draws that; goal.go compares results with goals;
// rtt*.go measure transfers with long round trips, over the link of link.go and delayline.go;
// distribute*.go measure the nftables rules of a virtual IP, in network namespaces;
// dns*.go measure how the proxies follow a service whose tasks are replaced, with real name servers;
// docs.go records them for the manual; profile.go profiles weir, and pgo.go does so for the compiler;
// fastcgi.go is the FastCGI backend; baseline.go is a minimal relay that gives a lower bound;
// http3.go has the reference and the baseline for HTTP/3.
package main
