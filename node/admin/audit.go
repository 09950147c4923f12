package admin

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// Action is something that a caller did or tried, for the audit log. No field may hold a secret.
type Action struct {
	Caller  Caller
	Name    string // like Spec.Action
	Role    Role   // like Spec.Role
	Target  string // the object of the action; optional
	Key     string // a key-value entry's key, which follows Target for readers who may see such entries
	Details string // what was done to the object; optional
	Reason  string
	Err     error // why the action was refused or failed; nil if it succeeded
	DryRun  bool  // the request changes nothing, so it is recorded only if it is refused

	// InProgress announces an action. A later report with the same RequestID, Time and Node, or an OutcomeSource, gives its outcome.
	InProgress bool
	RequestID  string    // actions of a caller with the same name and request ID share an entry; optional
	Digest     string    // differs between requests that cannot be retries of each other; optional
	Time       time.Time // when the request arrived; now if zero
	Node       string    // the node that received it; this one if empty
}

// Outcome is how an Action ended.
type Outcome string

// The outcomes.
const (
	Succeeded Outcome = "succeeded"
	Failed    Outcome = "failed"
	Refused   Outcome = "refused" // the caller is not authenticated, or may not do this
	Unknown   Outcome = "unknown" // the action is in progress, or may or may not have taken effect
)

// Outcome classifies the action by its error.
func (a *Action) Outcome() Outcome {
	switch code := CodeOf(a.Err); {
	case a.Caller.Rejection != nil, isRefusal(a.Err):
		return Refused
	case a.InProgress, code == OutcomeUnknown:
		return Unknown
	case a.Err == nil, code == NotApplied:
		return Succeeded
	}
	return Failed
}

func isRefusal(err error) bool {
	if CodeOf(err) == "" {
		return false
	}
	status := AsError(err).HTTPStatus()
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// AutomaticCaller returns the Caller of what weir decides by itself.
func AutomaticCaller() Caller { return Caller{Name: "weir", Source: SourceAutomatic} }

// SourceAutomatic is the Caller.Source of AutomaticCaller.
const SourceAutomatic = "automatic"

// Auditor is the Feature that keeps the audit log.
type Auditor interface {
	// Record adds an action to the log. It never fails, and waits only briefly for other nodes and the disk.
	Record(Action)
}

// RetryChecker is an Auditor that remembers what each request ID was used for.
type RetryChecker interface {
	// FindOtherRequest describes a recent request with the ID of a but another Digest, which may have taken effect. It returns "" if
	// there is none.
	FindOtherRequest(a Action) string
}

// checkRetry refuses a write that reuses the request ID of another. It would get that one's result, and change nothing.
func (r *Request) checkRetry(body any) error {
	checker, ok := r.audit.auditor.(RetryChecker)
	if !ok || r.spec.Mode != Write || r.audit.action.DryRun {
		return nil
	}
	a := &r.audit.action
	digest := sha256.New()
	parts := []any{r.Write.RequestID, a.Name, a.Target, a.Key}
	if file, ok := body.(File); ok {
		digest.Write(file) // JSON would copy it
	} else if !r.spec.ComparesRetries {
		parts = append(parts, body)
	}
	if err := json.NewEncoder(digest).Encode(parts); err != nil {
		return err
	}
	a.Digest = hex.EncodeToString(digest.Sum(nil)[:4])
	if other := checker.FindOtherRequest(r.currentAction()); other != "" {
		return Errorf(Conflict, "request ID %s was already used for another request (%s); use a new ID", r.Write.RequestID, other)
	}
	return nil
}

// Audit records an action that did not pass through the Table, which records the routes that have a Spec.Action.
func (env *Env) Audit(a Action) {
	for _, auditor := range FeaturesOf[Auditor](env) {
		auditor.Record(a)
	}
}

// ActionResult is the end of an action that has outlasted its request. Target and Details are as in Action, and optional.
type ActionResult struct {
	Target, Details string
	Failure         string // empty after a success; a viewer may read it
}

// OutcomeSource is a Feature whose actions continue after the response; see Request.OutcomePending.
type OutcomeSource interface {
	// ActionResult looks an action up in the replicated state. ended is false if it is in progress or unknown.
	ActionResult(name, requestID string) (result ActionResult, ended bool)
}

// LookUpOutcome asks each OutcomeSource.
func (env *Env) LookUpOutcome(name, requestID string) (result ActionResult, ended bool) {
	for _, source := range FeaturesOf[OutcomeSource](env) {
		if result, ended := source.ActionResult(name, requestID); ended {
			return result, true
		}
	}
	return ActionResult{}, false
}

// requestAudit is the state of auditing a Request.
type requestAudit struct {
	auditor     Auditor // nil unless the operation is audited
	action      Action
	isDescribed bool // the route's function has seen the body
	isAnnounced bool
	isRecorded  bool
}

// call runs a route and audits it.
func (t *Table) call(route *Route, r *Request, params Params) (response any, err error) {
	if route.Action == "" || t.auditor == nil {
		response, err = t.run(route, r, params)
		t.AuditRefusedRead(r, route.Path, err)
		return response, err
	}
	t.beginAudit(route, r, params)
	err = Errorf(OutcomeUnknown, "the operation has crashed; see the error log") // stays if it panics
	defer func() { r.endAudit(route, err) }()
	return t.run(route, r, params)
}

// auditUnserved audits a request that has ended with err before it reached its operation.
func (t *Table) auditUnserved(route *Route, r *Request, params Params, err error) {
	switch {
	case t.auditor == nil:
	case route.Action == "":
		t.AuditRefusedRead(r, route.Path, cmp.Or(r.Caller.Rejection, err))
	default:
		params["reason"] = r.URL.Query().Get("reason")
		t.beginAudit(route, r, params)
		r.endAudit(route, err)
	}
}

// ActionRead is the name under which a refused read is recorded.
const ActionRead = "api.read"

// AuditRefusedRead records the refusal of an operation without an action, if the caller's credentials or role caused it. Most
// commands begin with a read, so this is often the only trace of a revoked token.
func (t *Table) AuditRefusedRead(r *Request, path string, err error) {
	if t.auditor == nil || !isRefusal(err) || r.audit.isRecorded {
		return
	}
	hasRejectedCredentials := r.Caller.Rejection != nil && (r.Caller.Name != "" || TokenOf(r.Header) != "")
	if r.Caller.Role == "" && !hasRejectedCredentials { // a dashboard is finding out what the location allows
		return
	}
	r.audit.isRecorded = true
	t.auditor.Record(Action{Caller: r.Caller, Name: ActionRead, Target: path, Err: err})
}

func (t *Table) beginAudit(route *Route, r *Request, params Params) {
	var target []string
	for segment := range strings.SplitSeq(route.Path, "/") {
		if name := PathParam(segment); name != "" {
			target = append(target, params[name])
		}
	}
	r.spec = &route.Spec
	r.Params = params
	r.audit = requestAudit{auditor: t.auditor}
	r.audit.action = Action{
		Caller:    r.Caller,
		Name:      route.Action,
		Role:      route.Role,
		Target:    strings.Join(target, " "),
		Reason:    params["reason"],
		RequestID: NewRequestID(),
		Time:      time.Now(),
	}
}

// currentAction returns the action with what the handler has added so far.
func (r *Request) currentAction() Action {
	a := r.audit.action
	a.Target = cmp.Or(r.Target, a.Target)
	a.Details = cmp.Or(r.Details, a.Details)
	if CheckRequestID(r.Write.RequestID) == nil {
		a.RequestID = r.Write.RequestID
	}
	return a
}

// AnnounceAction records that the operation has begun, so that it leaves an entry even if this process does not outlive it. The table
// does so for the writes that need more than the operator role. It returns the action, for whoever reports its outcome.
func (r *Request) AnnounceAction() Action {
	a := r.currentAction()
	if r.audit.auditor != nil && !r.audit.isAnnounced && !a.DryRun {
		r.audit.isAnnounced = true
		announcement := a
		announcement.InProgress = true
		r.audit.auditor.Record(announcement)
	}
	return a
}

// invalidJSON starts the error for a body that cannot be decoded. What follows may quote the body.
const invalidJSON = "invalid JSON in request body"

func (r *Request) endAudit(route *Route, err error) {
	r.audit.isRecorded = true
	if err != nil {
		// Whatever else went wrong, a caller without permission must not be able to add to the entries on changes.
		err = cmp.Or(r.Permit(route.Role, route.Right), err)
	}
	if !r.audit.isDescribed && route.describeUnhandled != nil {
		route.describeUnhandled(r)
	}
	if err == nil && r.OutcomePending {
		r.AnnounceAction()
		return
	}
	a := r.currentAction()
	a.Caller = r.Caller
	a.Err = err
	if err != nil && strings.HasPrefix(err.Error(), invalidJSON) {
		a.Err = Errorf(BadRequest, invalidJSON)
	}
	if !a.DryRun || a.Outcome() == Refused {
		r.audit.auditor.Record(a)
	}
}

// mayReadBodyForAudit reports whether the body of a request that is not handled is worth reading, to name its target.
func (r *Request) mayReadBodyForAudit() bool {
	isSmall := r.ContentLength > 0 && r.ContentLength <= MaxRequestBodyBytes
	return r.Caller.Rejection == nil && isSmall
}
