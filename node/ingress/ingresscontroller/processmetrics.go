package ingresscontroller

import (
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// processMetrics describes this process as ingress-nginx describes those of nginx.
func (c *Controller) processMetrics() []admin.Metric {
	traffic := sync.OnceValue(c.node.Traffic.ProcessStats)
	return []admin.Metric{
		gauge("nginx_process_connections", "Open client connections, in the states of stub_status.", func(out admin.Samples) {
			s := traffic()
			out.AddFloat(float64(s.OpenConns), "active")
			out.AddFloat(float64(max(s.OpenConns-s.RequestsInFlight-s.IdleConns, 0)), "reading")
			out.AddFloat(float64(s.RequestsInFlight), "writing")
			out.AddFloat(float64(s.IdleConns), "waiting")
		}, "state"),
		counter("nginx_process_connections_total", "Total client connections.", func(out admin.Samples) {
			out.Add(uint64(traffic().AcceptedConns), "accepted")
			out.Add(uint64(traffic().AcceptedConns), "handled")
		}, "state"),
		counter("nginx_process_requests_total", "Total client requests received.", func(out admin.Samples) {
			out.Add(uint64(traffic().Requests))
		}),
		counter("nginx_process_cpu_seconds_total", "Total CPU time of the process.", collectCPUTime),
		gauge("nginx_process_resident_memory_bytes", "Resident memory of the process.", collectResidentMemory),
	}
}

func collectCPUTime(out admin.Samples) {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err == nil {
		out.AddFloat(time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds())
	}
}

func collectResidentMemory(out admin.Samples) {
	text, _ := os.ReadFile("/proc/self/statm") // without it, there is no sample
	var pages, residentPages uint64
	if _, err := fmt.Sscan(string(text), &pages, &residentPages); err == nil {
		out.Add(residentPages * uint64(os.Getpagesize()))
	}
}
