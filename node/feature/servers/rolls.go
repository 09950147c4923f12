package servers

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// RollAges returns, by ID, the time since each roll of an upstream last asked this node for the usage.
func (svc *Service) RollAges(key config.UpstreamKey) map[string]time.Duration {
	return svc.rolls.touch(key, "")
}
