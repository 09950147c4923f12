package simulation

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// A node that joins replays the past rollouts from the Raft log.
func TestLateJoinerReportsOnlyLaterRollouts(t *testing.T) {
	t.Parallel()
	runVersionedSite(t, 1, func(s *versionedSite) {
		s.apply(s.write("second", ""), "--now")
		time.Sleep(time.Minute)
		joiner := s.AddNode()
		joiner.Join = s.Nodes[:1]
		joiner.MainConf = s.Nodes[0].MainConf
		s.Must(os.Mkdir(joiner.Path("local"), 0o700))
		joiner.WriteConf()
		joiner.Launch()
		s.AwaitFormed()
		s.awaitServed("second", joiner)
		s.apply(s.write("third", ""), "--now")
		const current = "is now the current version"
		joiner.AwaitLog(current)
		s.Await("one event for each version", func() error {
			if _, out := joiner.Run("events"); strings.Count(out, current) != 3 {
				return fmt.Errorf("the events are:\n%s", out)
			}
			return nil
		})
		if log := joiner.Log(); strings.Count(log, current) != 1 || !strings.Contains(log, "version 3, applied by") {
			s.T.Errorf("the new node should report only version 3:\n%s", log)
		}
	})
}
