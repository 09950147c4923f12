package lb

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/variable"
)

// warnUnknownVariables warns about unknown variables in values that are never used, such as proxy_set_header without
// proxy_pass. In a used value they are errors, which stop compilation earlier.
func (c *compiler) warnUnknownVariables(texts []config.Text) {
	logged := map[string]bool{}
	for _, t := range texts {
		if _, err := variable.CompileConfig(c.table, t); err != nil && !logged[err.Error()] {
			logged[err.Error()] = true
			c.b.options.Log.Logf(errorlog.Warn, 0, "%v", err)
		}
	}
}
