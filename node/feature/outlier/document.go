package outlier

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/store"
)

const (
	keyPrefix          = "outlier/" // store key prefix of an upstream's ejections; the upstream's key follows
	documentVersion    = 1
	maxEjectionRecords = 500 // keeps an upstream's stored ejections below store.MaxWriteSize
)

// ejectionDocument holds the current and recent ejections of one upstream (docs/internals/formats.md).
type ejectionDocument struct {
	Records []ejectionRecord `json:"ejections"` // oldest first, one per address
}

// ejectionRecord is the latest ejection of a server. Each node ends the ejection by its own clock, so no quorum is needed for
// that.
type ejectionRecord struct {
	upstream.Ejection
	Until time.Time `json:"until"`
}

func storedEjections(key config.UpstreamKey) store.Document[ejectionDocument] {
	return store.Document[ejectionDocument]{Key: keyPrefix + string(key), Version: documentVersion, WrapError: wrapReadError}
}

func wrapReadError(_ string, err error) error {
	if version, ok := store.NewerVersion(err); ok {
		return fmt.Errorf("the outlier ejections were stored by a newer version of weir (format %d); upgrade this node", version)
	}
	return err
}

// activeEjections returns the ejections in effect at time now, and how many more servers may be ejected. usable holds the
// addresses that could serve if not ejected.
func (d *ejectionDocument) activeEjections(now time.Time, conf *config.OutlierDetection, usable map[string]bool) (list []upstream.Ejection, spare int) {
	allowed := len(usable) * conf.MaxEjectedPercent / 100
	for _, r := range d.Records {
		if now.Before(r.Until) && usable[r.Addr] && len(list) < allowed {
			list = append(list, r.Ejection)
		}
	}
	return list, allowed - len(list)
}

// ejectOutliers ejects as many outliers as conf allows, and deletes the records of ejections that ended at least
// conf.MaxEjectionTime ago. It reports whether d has changed.
func (d *ejectionDocument) ejectOutliers(now time.Time, conf *config.OutlierDetection, usable map[string]bool, outliers []outlier) (changed bool) {
	before := len(d.Records)
	d.Records = slices.DeleteFunc(d.Records, func(r ejectionRecord) bool { return now.Sub(r.Until) >= conf.MaxEjectionTime })
	changed = len(d.Records) != before
	_, spare := d.activeEjections(now, conf, usable)
	for _, o := range outliers {
		i := slices.IndexFunc(d.Records, func(r ejectionRecord) bool { return r.Addr == o.addr })
		alreadyEjected := i >= 0 && now.Before(d.Records[i].Until)
		documentFull := i < 0 && len(d.Records) >= maxEjectionRecords
		if spare == 0 || !usable[o.addr] {
			continue
		}
		if alreadyEjected || documentFull {
			continue
		}
		length := conf.EjectionTime
		if i >= 0 {
			previous := d.Records[i].Until.Sub(d.Records[i].Since)
			length = retry.Backoff{Min: conf.EjectionTime, Max: conf.MaxEjectionTime}.Next(previous)
			d.Records = slices.Delete(d.Records, i, i+1)
		}
		d.Records = append(d.Records, ejectionRecord{
			upstream.Ejection{Addr: o.addr, Reason: fmt.Sprintf("%s; server ejected for %v", o.reason, length), Since: now},
			now.Add(length),
		})
		spare = spare - 1
		changed = true
	}
	return changed
}
