package rollout

import (
	"fmt"

	"github.com/weir-lb/weir/node/admin"
)

// requireCurrent returns an error unless want is nil or the number of the current version. The write that begins the rollout is
// conditional on the catalog's revision, so the version cannot change in between.
func (c *versionCatalog) requireCurrent(want *int) error {
	if want == nil || *want == c.Current {
		return nil
	}
	if *want < 0 {
		return admin.Errorf(admin.BadRequest, `invalid "if_version" %d: want a version number, or 0 for none`, *want)
	}
	current := c.version(c.Current)
	if current == nil {
		return admin.Errorf(admin.PreconditionFailed, "nothing was changed: expected version %d, but the cluster has no version yet", *want)
	}
	expected := "no version"
	if *want != 0 {
		expected = fmt.Sprint("version ", *want)
	}
	author := current.Actor
	if current.Reason != "" {
		author += " (" + current.Reason + ")"
	}
	return admin.Errorf(admin.PreconditionFailed, `nothing was changed: expected %s, but the current one is version %d by %s; see "weir config history"`,
		expected, c.Current, author)
}
