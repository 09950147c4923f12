package rollout

// markRollbacks sets Rollout.Rollback, which the catalogs of early builds lack. Only a rollback uploads no files.
func (c *versionCatalog) markRollbacks() {
	for i := range c.Rollouts {
		c.Rollouts[i].Rollback = c.Rollouts[i].UploaderID == ""
	}
}
