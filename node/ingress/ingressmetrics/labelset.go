package ingressmetrics

import (
	"slices"
	"strconv"
)

// methods holds the values of the label "method". Clients can invent others.
var methods = [...]string{
	"GET", "POST", "HEAD", "PUT", "DELETE", "OPTIONS", "PATCH", "CONNECT", "TRACE", "QUERY", "PURGE",
	"PROPFIND", "PROPPATCH", "MKCOL", "COPY", "MOVE", "LOCK", "UNLOCK", "REPORT", "SEARCH", other,
}

// other is the value of a label that stands for several.
const other = "OTHER"

// method is an index in methods.
type method uint8

const (
	methodGet   method = 0
	methodOther        = method(len(methods) - 1)
)

func methodOf(name []byte) method {
	for i := range methodOther {
		if methods[i] == string(name) {
			return i
		}
	}
	return methodOther
}

// status is a status code, or if negative, a class.
type status int16

// class returns the class of s. An invalid code counts as 5xx (RFC 9110, 15).
func (s status) class() status {
	switch {
	case s < 0:
		return s
	case s < 100 || s > 599:
		return -5
	}
	return -s / 100
}

func (s status) String() string {
	if s < 0 {
		return strconv.Itoa(int(-s)) + "xx"
	}
	return strconv.Itoa(int(s))
}

// setKey holds the labels that a request determines.
type setKey struct {
	host   string
	status status
	method method
}

// The measurements of a request.
const (
	requestTime = iota
	connectTime
	headerTime
	responseTime
	bytesReceived
	bytesSent
	numMeasurements
)

// measurements holds seconds and bytes. A negative value is unknown.
type measurements [numMeasurements]float64

// Histogram describes a histogram that each label set has.
type Histogram struct {
	Name, Help  string // Name has no Prefix
	Bounds      Buckets
	measurement int
	firstBucket int // in labelSet.low
}

func newHistograms(o *Options) (list []Histogram, numBuckets int) {
	add := func(name string, measurement int, bounds Buckets, help string) {
		if !o.Excludes(name) {
			list = append(list, Histogram{Name: name, Help: help, Bounds: bounds, measurement: measurement, firstBucket: numBuckets})
			numBuckets += len(bounds) + 1
		}
	}
	add("request_duration_seconds", requestTime, o.TimeBuckets, "Duration of client requests.")
	add("connect_duration_seconds", connectTime, o.TimeBuckets, "Time to connect to a backend.")
	add("header_duration_seconds", headerTime, o.TimeBuckets, "Time until a backend has sent its response header.")
	add("response_duration_seconds", responseTime, o.TimeBuckets, "Time until a backend has sent its whole response.")
	add("request_size", bytesReceived, o.LengthBuckets, "Bytes of a request, with its header.")
	add("response_size", bytesSent, o.LengthBuckets, "Bytes of a response, with its header.")
	add("bytes_sent", bytesSent, o.SizeBuckets, "Bytes of a response, with its header, in wider buckets.")
	return list, numBuckets
}

// labelSet holds the counters of all metrics for one combination of labels.
type labelSet struct {
	setKey
	serverName string // of the Host with which it is removed
	isShared   bool   // see quota
	requests   uint64
	sums       measurements
	// The count of a bucket is high<<16 + low. Most label sets have few requests, and so no high.
	low  []uint16
	high []uint32
}

func (s *labelSet) add(histograms []Histogram, values *measurements) {
	s.requests++
	for i, value := range values {
		if value > 0 {
			s.sums[i] += value
		}
	}
	for i := range histograms {
		h := &histograms[i]
		if value := values[h.measurement]; value >= 0 {
			s.increment(h.firstBucket + h.Bounds.index(value))
		}
	}
}

func (s *labelSet) increment(bucket int) {
	s.low[bucket]++
	if s.low[bucket] != 0 {
		return
	}
	if s.high == nil {
		s.high = make([]uint32, len(s.low))
	}
	s.high[bucket]++
}

// appendBuckets appends the counts of a histogram.
func (s *labelSet) appendBuckets(list []uint64, h *Histogram) []uint64 {
	for i := h.firstBucket; i <= h.firstBucket+len(h.Bounds); i++ {
		n := uint64(s.low[i])
		if s.high != nil {
			n += uint64(s.high[i]) << 16
		}
		list = append(list, n)
	}
	return list
}

// search returns the position of a label set in p.sets. Unless it is nil, clientHost replaces key.host.
func (p *pathSeries) search(key setKey, clientHost []byte) (index int, found bool) {
	return slices.BinarySearchFunc(p.sets, key, func(s *labelSet, key setKey) int {
		switch {
		case s.status != key.status:
			return int(s.status - key.status)
		case s.method != key.method:
			return int(s.method) - int(key.method)
		case clientHost != nil:
			return compareName(s.host, clientHost)
		}
		return compareName(s.host, key.host)
	})
}

// compareName is strings.Compare without an allocation for bytes.
func compareName[T string | []byte](a string, b T) int {
	switch {
	case a == string(b):
		return 0
	case a < string(b):
		return -1
	}
	return 1
}
