package management

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
)

// checkRoll checks that the progress and the end of a roll are shown, and that its reason stays text.
func (d *dashboardTest) checkRoll() {
	client := d.Nodes[1].Client()
	params := admin.Params{"upstream": "app"}
	report := rollreport.Report{ID: "a", State: rollreport.Running, Servers: []rollreport.Server{
		{Addresses: []string{d.one}, Phase: rollreport.Restarted}, {Addresses: []string{d.two}, Phase: rollreport.Starting},
	}}
	send := func() {
		if _, err := rolls.ReportEndpoint.Send(d.T.Context(), client, params, report); err != nil {
			d.T.Fatal(err)
		}
	}
	send()
	d.visit("roll", []string{"Overview"}, func(w window) {
		w.awaitText("#roll-a", "1 of 2 servers restarted")
		w.awaitText(".roll-servers", d.two)
	})
	report.State = rollreport.Failed
	report.Reason = markup
	send()
	d.desktop.awaitText("#roll-a", markup)
	if _, err := rolls.DeleteEndpoint.Call(d.T.Context(), client, params); err != nil {
		d.T.Fatal(err)
	}
}
