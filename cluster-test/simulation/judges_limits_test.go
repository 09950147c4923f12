package simulation

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// No stream has ended yet in the time with which these judges compare.
func TestStreamsLongerThanBaselineAreNotBlamed(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	abortLate := func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(25 * time.Second)
		abort(w, r)
	}
	long := behavior{name: "long streams", serve: respondThen(abortLate), readTimeout: "60s", isUsual: true}
	withShortPast := map[string]judge{
		"release in steps": func(s *judgedSite) string {
			s.start("", 20*time.Second)
			return s.release("50,100", "--until-idle", "40s")
		},
		"release at once": func(s *judgedSite) string {
			s.start("", 20*time.Second)
			return s.release("100", "--until-idle", "40s")
		},
		"rollout watch": func(s *judgedSite) string { return rolloutWatchFor(s, 20*time.Second, "50s") },
	}
	runJudges(t, long, withShortPast, func(s *judgedSite, judge judge) { s.expectNone(judge(s)) })
}

func TestLateBreakOfStreamIsNoticedBesidePeers(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	stalled := behavior{name: "stalled stream", serve: respondThen(awaitDisconnect), readTimeout: "6s"}
	withPeers := map[string]judge{"status": statusOfOneServer, "outliers": outlierDetection, "release": judges["release in steps"]}
	runJudges(t, stalled, withPeers, expectComplaint)
}

// With a hash, each server has other clients. An ejection would only move such a client, and then hit its next server.
func TestOneClientGetsNoServerEjected(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	hashed := map[string]judge{"hash": func(s *judgedSite) string {
		s.method = "hash $request_uri consistent;"
		return outlierDetection(s)
	}}
	for _, b := range []behavior{
		{name: "gRPC UNKNOWN", request: grpcCall, serve: grpcTrailer("2"), isUsual: true},
		{name: "idle watch", serve: respondThen(awaitDisconnect, "Content-Type", "application/json"), isUsual: true},
	} {
		runJudges(t, b, hashed, func(s *judgedSite, judge judge) { s.expectNone(judge(s)) })
	}
}

func TestServerThatTruncatesEverythingIsEjectedDespiteHash(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runJudges(t, shortBody, map[string]judge{"hash": func(s *judgedSite) string {
		s.method = "hash $request_id;"
		s.affectsAll = true
		return outlierDetection(s)
	}}, expectComplaint)
}

// A body that is shorter than its declared length is no stream, so the status needs no comparison for its notice.
func TestStatusMentionsUsualShortBodies(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	usual := shortBody
	usual.isUsual = true
	runJudges(t, usual, map[string]judge{"status": statusOfAllServers}, expectComplaint)
}
