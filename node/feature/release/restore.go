package release

import "github.com/weir-lb/weir/node/store"

// AdjustRestore implements store.RestoreAdjuster. A backup without releases ends those that were started later.
func (svc *Service) AdjustRestore(plan *store.Import) (warnings []string, err error) {
	plan.WriteLast(documentKey) // with the configuration that has their upstreams
	data, revision, _ := plan.Get(documentKey)
	if revision == 0 {
		plan.Put(storedReleases.Delete())
		return nil, nil
	}
	_, err = storedReleases.Decode(data)
	return nil, err
}
