package canary

import "time"

// storedSample is an EncodedSample as any release may have stored it. Early builds wrote only Buckets, and later ones up to 0.3.0 both.
type storedSample struct {
	EncodedSample
	// Buckets covers latencies up to 268 seconds: one bucket below 256 µs, then four for each doubling.
	Buckets [81]uint64 `json:"latency"`
}

// migrate returns the Sample that s stands for. Without a histogram, it places the requests in the middle of their buckets.
func (s *storedSample) migrate() Sample {
	sample := s.Decode()
	if sample.Successes() > 0 {
		return sample
	}
	var lower time.Duration
	for i, n := range s.Buckets {
		upper := time.Duration(4+i%4) << (6 + i/4) * time.Microsecond
		sample.Latency.Record((lower+upper)/2, n)
		lower = upper
	}
	return sample
}
