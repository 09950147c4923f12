package lb

import (
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/variable"
)

// SetRecorder passes the requests of generated configurations to r. Call it before the first of them is prepared.
func (b *Balancer) SetRecorder(r site.Recorder) { b.recorder = r }

func (c *compiler) compileRecorder() error {
	if !c.g.conf.IsGenerated || c.b.recorder == nil {
		return nil
	}
	template, err := variable.Compile(c.g.varTable, c.b.recorder.Variable())
	c.g.Recorder = &site.BoundRecorder{Recorder: c.b.recorder, Template: template}
	return err
}
