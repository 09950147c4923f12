package route

import (
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// MaxRedirects limits the total number of location changes by rewrites and internal redirects. A request that exceeds
// it gets a 500.
const MaxRedirects = 10

// Action is what the caller must do after running a script.
type Action uint8

// Action values.
const (
	Continue Action = iota // the request stays in its location
	Relocate               // the path changed; repeat the location lookup
	Respond                // respond with the result's status
)

// Result is the result of running a script.
type Result struct {
	Action   Action
	switcher BranchSwitcher
	// Status is the status for Respond. 444 closes the connection.
	Status int
	// Location is the redirect target, or nil. If it starts with a slash, the caller must still make it absolute.
	Location []byte
	// Body is the text of `return CODE TEXT`. If it is nil, a status of 400 or above gets its `error_page` or the
	// built-in page.
	Body []byte
}

// BranchSwitcher is notified when the condition of an `if` is true; branch is an index into Branches. The block's
// settings and content handler then replace the location's, for the rest of the script as well.
type BranchSwitcher interface{ EnterIf(branch int) }

// Script is the compiled rewrite phase of a server or location: its set, if, rewrite, return and break directives in
// configuration order.
type Script struct {
	steps    []step
	branches []*config.If
}

// step is one instruction. run returns the index of the next one.
type step interface {
	run(r *request.Request, o *Result, self int) (next int)
}

// endOfScript is the step index that stops the script.
const endOfScript = int(^uint(0) >> 1)

// CompileScript compiles a list of instructions. It adds the variables that `set` assigns to the table; all others must
// already be there.
func CompileScript(t *variable.Table, list []config.Instruction) (*Script, error) {
	s := &Script{}
	if err := s.compile(t, list); err != nil {
		return nil, err
	}
	return s, nil
}

// Branches returns the `if` blocks, indexed as for EnterIf.
func (s *Script) Branches() []*config.If { return s.branches }

func (s *Script) compile(t *variable.Table, list []config.Instruction) error {
	for _, in := range list {
		if block, ok := in.(*config.If); ok {
			if err := s.compileIf(t, block); err != nil {
				return err
			}
			continue
		}
		st, err := compileStep(t, in)
		if err != nil {
			return err
		}
		s.steps = append(s.steps, st)
	}
	return nil
}

func compileStep(t *variable.Table, in config.Instruction) (step, error) {
	switch in := in.(type) {
	case *config.Set:
		return compileSet(t, in)
	case *config.Rewrite:
		return compileRewrite(t, in)
	case *config.Return:
		return compileReturn(t, in)
	}
	return breakStep{}, nil
}

// compileIf emits the condition, followed by the block's instructions.
func (s *Script) compileIf(t *variable.Table, block *config.If) error {
	test, err := compileCondition(t, &block.Condition)
	if err != nil {
		return err
	}
	st := &ifStep{condition: test, branch: len(s.branches)}
	s.branches = append(s.branches, block)
	s.steps = append(s.steps, st)
	if block.Body != nil {
		if err := s.compile(t, block.Body.Rewrite); err != nil {
			return err
		}
	}
	st.skipTo = len(s.steps)
	return nil
}

// Run executes the script. It may change the request's Path, Args and variables, but sends no response. A nil Script
// does nothing. The script stops when an evaluation fails, so the caller must check r.Failed.
func (s *Script) Run(r *request.Request, switcher BranchSwitcher) Result {
	if s == nil {
		return Result{}
	}
	o := resultPool.Get().(*Result)
	*o = Result{switcher: switcher}
	for at := 0; at < len(s.steps) && !r.Failed(); {
		at = s.steps[at].run(r, o, at)
	}
	result := *o
	resultPool.Put(o)
	return result
}

// resultPool avoids an allocation per run: the Result escapes because steps are called through an interface.
var resultPool = sync.Pool{New: func() any { return new(Result) }}

// breakStep implements `break`: the rewritten request stays in this location.
type breakStep struct{}

func (breakStep) run(r *request.Request, o *Result, _ int) int {
	r.RewriteBreak = r.RewriteBreak || o.Action == Relocate
	o.Action = Continue
	return endOfScript
}

// setStep implements `set`.
type setStep struct {
	set   variable.Setter
	value *variable.Template
}

func compileSet(t *variable.Table, in *config.Set) (step, error) {
	v, err := t.AddAssignable(in.Name)
	if err != nil {
		return nil, in.Pos.Errorf("%v", err)
	}
	value, err := variable.CompileConfig(escapedCaptures{t}, in.Value)
	if err != nil {
		return nil, err
	}
	return &setStep{v.Set, value}, nil
}

func (s *setStep) run(r *request.Request, _ *Result, self int) int {
	if value := s.value.Value(r); !r.Failed() {
		s.set(r, value)
	}
	return self + 1
}

// ifStep evaluates the condition of an `if` block.
type ifStep struct {
	condition condition
	branch    int
	skipTo    int // index of the first step after the block
}

func (s *ifStep) run(r *request.Request, o *Result, self int) int {
	if !s.condition.eval(r) || r.Failed() {
		return s.skipTo
	}
	o.switcher.EnterIf(s.branch)
	return self + 1
}

// returnStep implements `return`.
type returnStep struct{ ret *Return }

func compileReturn(t *variable.Table, in *config.Return) (step, error) {
	ret, err := CompileReturn(t, in)
	if err != nil {
		return nil, err
	}
	return &returnStep{ret}, nil
}

func (s *returnStep) run(r *request.Request, o *Result, _ int) int {
	o.Action = Respond
	r.Response.Status = s.ret.status // the text may use $status
	o.Status, o.Location, o.Body = s.ret.Eval(r)
	return endOfScript
}
