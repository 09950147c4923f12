package rollout

import (
	"fmt"
	"time"
)

// canaryObservation tracks the error rate on the canary node while it alone runs a new configuration.
type canaryObservation struct {
	rolloutID              string
	endTime                time.Time
	trafficBefore          RequestCounts
	failureReason, summary string
}

// checkCanaryErrors compares this canary node's error rate with its rate before it activated the new version.
func (s *Service) checkCanaryErrors(rolloutID string) {
	total := s.Host.Traffic()
	a := &s.localState
	a.update(func() {
		switch w, after := &a.canaryObservation, total.since(a.traffic.totalAtActivation); {
		case w.rolloutID != rolloutID || w.failureReason != "":
		case errorRateIncreased(w.trafficBefore, after):
			w.failureReason = fmt.Sprintf("client-facing errors rose from %s to %s", w.trafficBefore, after)
		case !time.Now().Before(w.endTime):
			w.summary = describeCanaryResult(w.trafficBefore, after)
		}
	})
}
