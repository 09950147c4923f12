package tokens

import (
	"strconv"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// DefaultLifetime is the lifetime of a token whose creator names none.
const DefaultLifetime = "90d"

const (
	day         = 24 * time.Hour
	maxLifetime = 100 * 365 * day
)

// ParseLifetime parses a time such as 30m, 12h, 90d, 2w or 1y. A bare number means seconds. It returns 0 for "never".
func ParseLifetime(text string) (time.Duration, error) {
	if text == "never" {
		return 0, nil
	}
	lifetime, err := time.ParseDuration(text)
	for suffix, unit := range map[string]time.Duration{"": time.Second, "d": day, "w": 7 * day, "y": 365 * day} {
		if end := len(text) - len(suffix); end > 0 && text[end:] == suffix {
			if n, numberErr := strconv.ParseUint(text[:end], 10, 64); numberErr == nil && n <= uint64(maxLifetime/unit) {
				lifetime = time.Duration(n) * unit
				err = nil
			}
		}
	}
	if err != nil || lifetime < time.Second || lifetime > maxLifetime {
		return 0, admin.Errorf(admin.BadRequest, `invalid lifetime %.40q: use a time from 1s to 100y, such as 12h or 90d, or "never"`, text)
	}
	return lifetime, nil
}
