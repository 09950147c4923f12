package rolls

import (
	"context"
	"errors"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/store"
)

// maxReportBytes is enough for rollreport.MaxAddresses.
const maxReportBytes = 4 << 20

// The operations of this feature.
var (
	// ReportEndpoint replaces the upstream's last roll. A roll of several upstreams reports only to the one that it was started for.
	// It fails with admin.Conflict for a late report: one that would revive a roll that has ended, or end another one that is running. It
	// also fails while the cluster has a node without replicated documents. A roll should go on without reports then.
	ReportEndpoint = admin.Endpoint[rollreport.Report, admin.Result]{
		Method:       "PUT",
		Path:         "/upstreams/{upstream}/roll",
		Role:         admin.RoleOperator,
		Right:        admin.RightManage,
		Action:       "roll.report",
		Mode:         admin.Write,
		Summary:      "Report the progress of a roll",
		MaxBodyBytes: maxReportBytes,
	}
	// GetEndpoint fails with admin.NotFound if no roll of the upstream is known.
	GetEndpoint = admin.Endpoint[admin.None, rollreport.Roll]{
		Method:  "GET",
		Path:    "/upstreams/{upstream}/roll",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.ReadReplicated,
		Summary: "Get the last roll of an upstream",
	}
	ListEndpoint = admin.Endpoint[admin.None, []rollreport.Progress]{
		Method:  "GET",
		Path:    "/rolls",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.Read,
		Summary: "List the progress of the last roll of each upstream",
	}
	// DeleteEndpoint changes no admin state. It also succeeds if there is no roll.
	DeleteEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "DELETE",
		Path:    "/upstreams/{upstream}/roll",
		Role:    admin.RoleOperator,
		Right:   admin.RightManage,
		Action:  "roll.delete",
		Mode:    admin.Write,
		Summary: "Forget the last roll of an upstream",
	}
)

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{
		ListEndpoint.Handle(func(*admin.Request, admin.None) ([]rollreport.Progress, error) { return svc.list(), nil }),
		GetEndpoint.Handle(svc.handleGet),
		ReportEndpoint.HandleDescribed(svc.describeReport, svc.handleReport),
		DeleteEndpoint.Handle(svc.handleDelete),
	}
}

// upstreamOf returns the upstream in the path of a request.
func (svc *Service) upstreamOf(r *admin.Request) (config.UpstreamKey, error) {
	name := r.Params["upstream"]
	if key := config.UpstreamKey(name); svc.balancer.Upstream(key) != nil {
		return key, nil
	}
	var known []string
	for _, u := range svc.balancer.UpstreamConfigs() {
		known = append(known, string(u.Key()))
	}
	return "", svc.env.NotConfiguredError(admin.UnknownUpstreamError(name, known), "upstream", name)
}

func (svc *Service) handleGet(r *admin.Request, _ admin.None) (rollreport.Roll, error) {
	key, err := svc.upstreamOf(r)
	if err != nil {
		return rollreport.Roll{}, err
	}
	d, revision, err := storedRoll(key).Read(svc.store)
	if err != nil {
		return rollreport.Roll{}, err
	}
	if revision == 0 || svc.hasExpired(&d) {
		return rollreport.Roll{}, admin.Errorf(admin.NotFound, "no roll of upstream %q is known", key)
	}
	d.State = svc.stateOf(&d)
	return d.Roll, nil
}

// describeReport makes the audit log record only the start and the end of a roll, and the reports that are refused.
func (svc *Service) describeReport(a *admin.Action, params admin.Params, report rollreport.Report) {
	if report.Validate() != nil {
		return
	}
	last := svc.documents()[config.UpstreamKey(params["upstream"])]
	a.DryRun = last != nil && last.ID == report.ID && last.State == report.State
	a.Details = "roll " + report.ID + " " + string(report.State)
}

func (svc *Service) handleReport(r *admin.Request, report rollreport.Report) (admin.Result, error) {
	key, err := svc.upstreamOf(r)
	if err != nil {
		return admin.Result{}, err
	}
	return svc.write(r, func(ctx context.Context) (uint64, error) { return svc.storeReport(ctx, key, report, r.Write.Actor) })
}

// storeReport replaces the upstream's document, and records the events.
func (svc *Service) storeReport(ctx context.Context, key config.UpstreamKey, report rollreport.Report, actor string) (index uint64, err error) {
	stored := storedRoll(key)
	for {
		if err := svc.store.Sync(ctx); err != nil { // the previous report may have gone to another node
			return 0, err
		}
		before, revision, _ := stored.Read(svc.store) // the write repairs an invalid document, and refuses to replace a newer one
		before.State = svc.stateOf(&before)
		next, err := before.after(key, report, actor, time.Now().UTC().Truncate(time.Millisecond))
		if err != nil {
			return 0, err
		}
		packed, err := next.packed()
		if err != nil {
			return 0, err
		}
		write := stored.Put(packed).If(revision)
		if len(write.Data) > store.MaxWriteSize {
			return 0, admin.Errorf(admin.TooLarge, "the report takes %d bytes when compressed; the limit is %d", len(write.Data), store.MaxWriteSize)
		}
		index, err = svc.store.Write(ctx, write)
		if errors.Is(err, store.ErrConflict) {
			continue
		}
		if err != nil {
			return 0, err
		}
		for _, e := range next.eventsSince(&before) {
			svc.recordEvent(e)
		}
		return index, nil
	}
}

func (svc *Service) handleDelete(r *admin.Request, _ admin.None) (admin.Result, error) {
	key, err := svc.upstreamOf(r)
	if err != nil {
		return admin.Result{}, err
	}
	return svc.write(r, func(ctx context.Context) (uint64, error) {
		return svc.store.WriteOnce(ctx, r.Write.RequestID, storedRoll(key).Delete())
	})
}

// write runs a change of the store for a request.
func (svc *Service) write(r *admin.Request, change func(context.Context) (index uint64, err error)) (admin.Result, error) {
	if err := svc.store.CheckNodeVersions(); err != nil {
		return admin.Result{}, admin.Errorf(admin.Conflict, "%v", err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), admin.QuorumTimeout)
	defer cancel()
	index, err := change(ctx)
	return admin.Result{Index: index}, svc.writer.WriteError(r.Context(), err)
}
