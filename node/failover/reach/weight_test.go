package reach

import (
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestWhichUpstreamsCount(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		standing
		counts, isMinor, blocksDrain bool
	}{
		"lost on an idle site":           {standing{wasReached: true}, true, true, true},
		"lost, one request, quiet":       {standing{wasReached: true, use: 1, total: 10}, true, true, true},
		"lost, a few beside many":        {standing{wasReached: true, use: 5, total: 100}, false, true, false},
		"lost, steady beside many":       {standing{wasReached: true, use: 30, total: 3000}, true, true, true},
		"lost, a few on a large site":    {standing{wasReached: true, use: 30, total: 1e6}, false, true, false},
		"lost, a third of the use":       {standing{wasReached: true, use: 12, total: 36}, true, false, true},
		"missed, and the use has fallen": {standing{isMissed: true, use: 12, total: 3000}, true, true, true},
		"never reached, one request":     {standing{use: 1, ownUse: 1, total: 1, served: 3}, false, true, false},
		"never reached, a scanner":       {standing{use: 500, ownUse: 500, total: 500}, false, false, true},
		"never reached, others serve it": {standing{use: 50, total: 60, served: 50}, true, false, true},
		"a tool of another node":         {standing{use: 60, ownUse: 1, total: 3000, served: 900}, false, true, false},
		"the only upstream, one request": {standing{use: 1, ownUse: 1, total: 1, reachesNone: true}, false, false, true},
		"no upstream at all":             {standing{use: 6, ownUse: 6, total: 6, reachesNone: true}, true, false, true},
		"required":                       {standing{mode: config.FailoverRequired, total: 1e6}, true, false, true},
	} {
		counts := c.standing.counts()
		minor := isMinor([]standing{c.standing}, false)
		blocks := c.standing.blocksDrain()
		if counts != c.counts || minor != c.isMinor || blocks != c.blocksDrain {
			t.Errorf("%s: it counts: %t, is minor: %t, blocks a drain: %t", name, counts, minor, blocks)
		}
	}
}
