package simulation

import (
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/rollout"
)

func TestRollbacksOnAllNodesAtOnceGoBackOneVersion(t *testing.T) {
	t.Parallel()
	runVersionedSite(t, 3, func(s *versionedSite) {
		s.apply(s.write("good", ""), "--now")
		s.apply(s.write("bad", ""), "--now")
		var operators sync.WaitGroup
		for _, n := range s.Nodes {
			operators.Go(func() {
				if err := checkCommandResult(n, 0, "version 2 is active\n", "config", "rollback"); err != nil {
					s.T.Error(err)
				}
			})
		}
		operators.Wait()
		s.awaitServed("good", s.Nodes...)
	})
}

// All nodes restart when none can load the current version, and one cannot load the previous version either.
func TestRollbackWhenNoNodeCanLoadCurrentVersion(t *testing.T) {
	t.Parallel()
	runVersionedSite(t, 3, func(s *versionedSite) {
		for _, n := range s.Nodes {
			n.WriteFile("local/good.conf", "")
			n.WriteFile("local/bad.conf", "")
		}
		s.apply(s.write("good", "include @local/good.conf;"), "--now")
		s.apply(s.write("bad", "include @local/bad.conf;"), "--now")
		for _, n := range s.Nodes {
			n.Quit()
			s.Must(os.Remove(n.Path("local/bad.conf")))
		}
		impaired := s.Nodes[2]
		impaired.WriteFile("local/good.conf", "bogus on;")
		for _, n := range s.Nodes {
			n.Launch()
		}
		s.Await("a critical problem and a leader", func() error {
			_, out := s.Nodes[0].Run("status", "-o", "json")
			if !strings.Contains(out, "no node accepts clients") || !strings.Contains(out, `"severity": "critical"`) {
				return errors.New(out)
			}
			if code, out := s.Nodes[0].Run("config", "rollback", "3"); code != 0 || strings.Count(out, "which cannot load the version") != 3 {
				return errors.New(out)
			}
			return nil
		})
		s.expect(0, "version 2 is active, except on node n3, which cannot load the version", "rollback")
		better := s.write("better", "include @local/good.conf;")
		s.expect(1, "--skip-impaired", "apply", "--now", better)
		s.apply("--now", "--skip-impaired", better)
		impaired.WriteFile("local/good.conf", "")
		s.awaitServed("better", s.Nodes...)
	})
}

func TestCanaryRevertsWhileNoNodeCanLead(t *testing.T) {
	testtier.Race(t)
	t.Parallel()
	runVersionedSite(t, 3, func(s *versionedSite) {
		r, canary := s.startWatch("second", time.Hour)
		var repairs []func()
		for _, n := range s.Others(canary) {
			repairs = append(repairs, n.Unplug())
		}
		s.awaitServed("first", canary)
		for _, repair := range repairs {
			repair()
		}
		s.AwaitFormed()
		s.awaitPhase(r, rollout.RolledBack)
		s.awaitServed("first", s.Nodes...)
	})
}
