package admin

// Action is something that a caller did or tried, for the audit log.
type Action struct {
	Caller Caller
	Name   string // like Spec.Action
	Target string // the object of the action; optional
	Reason string
	Err    error // why the action was refused or failed; nil if it succeeded
}

// Auditor is the Feature that keeps the audit log.
type Auditor interface {
	// Record adds an action to the log. It never fails, and waits for neither a quorum nor a disk.
	Record(Action)
}

// Audit records an action that did not pass through the Table, which records the routes that have a Spec.Action.
func (env *Env) Audit(a Action) {
	for _, auditor := range FeaturesOf[Auditor](env) {
		auditor.Record(a)
	}
}
