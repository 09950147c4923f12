package lb

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// TestScanSessions checks that sessions used during a scan are not missed.
func TestScanSessions(t *testing.T) {
	t.Parallel()
	const sessions = 5 * upstream.UpdateBatchSize
	key := func(n int) upstream.SessionKey {
		return upstream.SessionKeyOf(binary.BigEndian.AppendUint64(nil, uint64(n)))
	}
	table := upstream.NewSessionTable(16<<20, time.Hour)
	for n := range sessions {
		table.Bind(key(n), 1, true, time.Now().UnixNano())
	}
	scanned := map[upstream.SessionKey]bool{}
	chunks := 0
	scanSessions(table, func(list []upstream.LearnedSession) bool {
		chunks++
		if chunks == 1 { // the oldest, which are scanned last
			for n := range 2 * upstream.UpdateBatchSize {
				table.Bind(key(n), 1, false, time.Now().UnixNano())
			}
		}
		for _, l := range list {
			scanned[l.Key] = true
		}
		return true
	})
	if len(scanned) != sessions {
		t.Errorf("%d of %d sessions were read", len(scanned), sessions)
	}
}
