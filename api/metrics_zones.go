package api

import (
	"maps"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/statuszone"
)

// zoneSample is the counts of a status_zone.
type zoneSample struct {
	kind, name string
	statuszone.Counts
}

// writeZoneMetrics writes the metrics of the status zones.
func writeZoneMetrics(w *metricsWriter, a lb.ProcessStats) {
	list := slices.Concat(zoneSamples("location", a.LocationZones), zoneSamples("server", a.ServerZones), zoneSamples("stream", a.StreamZones))
	w.beginFamily(zoneRequestsTotal, counterType)
	for _, z := range list {
		w.sample(z.Requests(), z.kind, z.name)
	}
	w.beginFamily(zoneReceivedBytes, counterType)
	for _, z := range list {
		w.sample(uint64(z.Received), z.kind, z.name)
	}
	w.beginFamily(zoneSentBytes, counterType)
	for _, z := range list {
		w.sample(uint64(z.Sent), z.kind, z.name)
	}
	w.beginFamily(zoneResponsesTotal, counterType)
	for _, z := range list {
		for _, status := range slices.Sorted(maps.Keys(z.Statuses)) {
			w.sample(z.Statuses[status], strconv.Itoa(status), z.kind, z.name)
		}
	}
}

// zoneSamples returns the zones of one kind that are exported, sorted by name.
func zoneSamples(kind string, zones map[string]*statuszone.Zone) (list []zoneSample) {
	for _, name := range slices.Sorted(maps.Keys(zones)) {
		if z := zones[name]; len(zones) <= maxListedWithoutTraffic || z.WasUsed() {
			list = append(list, zoneSample{kind, name, z.Counts()})
		}
	}
	return list
}
