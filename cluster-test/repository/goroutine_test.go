package repository

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// unsupervisedGoroutines lists the functions that may start a goroutine or timer outside package task, with the reason. A key
// is a directory, or a directory and a function name.
func unsupervisedGoroutines() map[string]string {
	const (
		noNode     = "it runs in a command, outside a node"
		privileged = "it runs in the privileged process, whose state cannot be rebuilt; the worker exits with it, and systemd restarts both"
		noLogic    = "it only makes a system call or wakes a waiter"
	)
	return map[string]string{
		"cmd/weir":                             noNode,
		"cmd/weir/cli":                         noNode,
		"cmd/weir/roll":                        noNode,
		"node cancelWhenUnresponsive":          noNode,
		"node servePprof":                      "net/http recovers the panics of handlers",
		"node/preflight RunSubprocess":         noNode,
		"node/process/privsep":                 privileged,
		"node/failover/vip enqueue":            privileged,
		"node/failover/vip setRunning":         privileged,
		"internal/hook Run":                    noLogic,
		"node/failover/vip probeConnFor":       privileged,
		"node/failover/vip startRound":         privileged,
		"lb/worker":                            "each Task recovers its own panics",
		"discovery acquire":                    "it only drops a reference",
		"discovery roundTrip":                  noLogic,
		"lb/client Park":                       noLogic,
		"lb/listen countConnForBurstDetection": noLogic,
		"lb/proxy Watch":                       noLogic,
		"lb/quicserver send":                   noLogic,
		"lb/yield":                             noLogic,
		"node/process/upgrade StartBinary":     noLogic,
	}
}

// TestGoroutinesAreSupervised requires each goroutine and timer callback to handle a panic, which would otherwise end the
// process and all its traffic.
func TestGoroutinesAreSupervised(t *testing.T) {
	t.Parallel()
	h := loadRepository(t)
	exceptions := unsupervisedGoroutines()
	used := map[string]bool{}
	for dir, p := range productionPackages(h) {
		for _, f := range p.funcs {
			ast.Inspect(f, func(n ast.Node) bool {
				started := p.startedFunc(n)
				if started == nil || p.handlesPanics(started) {
					return true
				}
				switch key := dir + " " + f.Name.Name; {
				case exceptions[dir] != "":
					used[dir] = true
				case exceptions[key] != "":
					used[key] = true
				default:
					t.Errorf("%s:%d: %s starts a goroutine in which a panic ends the process; use package internal/task", dir, h.line(n), f.Name.Name)
				}
				return true
			})
		}
	}
	for key := range exceptions {
		if !used[key] {
			t.Errorf("remove %q from unsupervisedGoroutines: it needs no exception", key)
		}
	}
}

// sourcePackage is what the rule needs to know about a package.
type sourcePackage struct {
	funcs           []*ast.FuncDecl
	waitGroupFields []string // names of the struct fields of type sync.WaitGroup
}

func productionPackages(h repository) map[string]*sourcePackage {
	packages := map[string]*sourcePackage{}
	for _, s := range h.files {
		if s.test || isSupportPackage(s.dir) || strings.HasSuffix(s.dir, "test") {
			continue
		}
		if packages[s.dir] == nil {
			packages[s.dir] = &sourcePackage{}
		}
		p := packages[s.dir]
		ast.Inspect(s.ast, func(n ast.Node) bool {
			if f, ok := n.(*ast.FuncDecl); ok && f.Body != nil {
				p.funcs = append(p.funcs, f)
			}
			if field, ok := n.(*ast.Field); ok && isWaitGroupType(field.Type) {
				for _, name := range field.Names {
					p.waitGroupFields = append(p.waitGroupFields, name.Name)
				}
			}
			return true
		})
	}
	return packages
}

func isWaitGroupType(e ast.Expr) bool {
	return e != nil && strings.TrimPrefix(types.ExprString(e), "*") == "sync.WaitGroup"
}

// startedFunc returns the function that n runs on another goroutine, or nil.
func (p *sourcePackage) startedFunc(n ast.Node) ast.Expr {
	if statement, ok := n.(*ast.GoStmt); ok {
		return statement.Call.Fun
	}
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return nil
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	if ok && (method.Sel.Name == "AfterFunc" || (method.Sel.Name == "Go" && p.isWaitGroup(method.X))) {
		return call.Args[len(call.Args)-1]
	}
	return nil
}

func (p *sourcePackage) isWaitGroup(e ast.Expr) bool {
	if variable, ok := e.(*ast.Ident); ok && variable.Obj != nil {
		if spec, ok := variable.Obj.Decl.(*ast.ValueSpec); ok {
			return isWaitGroupType(spec.Type)
		}
	}
	return slices.Contains(p.waitGroupFields, lastName(e))
}

// handlesPanics reports whether a function recovers its panics, or calls nothing that can panic.
func (p *sourcePackage) handlesPanics(f ast.Expr) bool {
	if isRecovering(f) || isHarmless(f) {
		return true
	}
	if literal, ok := f.(*ast.FuncLit); ok {
		return recovers(literal.Body) || p.callsOnlySafeFuncs(literal.Body)
	}
	return slices.ContainsFunc(p.funcs, func(d *ast.FuncDecl) bool {
		return d.Name.Name == lastName(f) && (recovers(d.Body) || p.callsOnlySafeFuncs(d.Body))
	})
}

func (p *sourcePackage) callsOnlySafeFuncs(body *ast.BlockStmt) bool {
	return !slices.ContainsFunc(calledFuncs(body), func(f ast.Expr) bool {
		isSupervised := slices.ContainsFunc(p.funcs, func(d *ast.FuncDecl) bool { return d.Name.Name == lastName(f) && recovers(d.Body) })
		return !isSupervised && !isHarmless(f)
	})
}

func recovers(body *ast.BlockStmt) bool { return slices.ContainsFunc(calledFuncs(body), isRecovering) }

func calledFuncs(body *ast.BlockStmt) (funcs []ast.Expr) {
	ast.Inspect(body, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			funcs = append(funcs, call.Fun)
		}
		return true
	})
	return funcs
}

// isRecovering reports whether f is a method of task.Supervisor, or another function that recovers panics.
func isRecovering(f ast.Expr) bool {
	if method, ok := f.(*ast.SelectorExpr); ok && strings.EqualFold(lastName(method.X), "tasks") {
		return slices.Contains([]string{"Loop", "Run", "Do", "Recover"}, method.Sel.Name)
	}
	return slices.Contains([]string{"recover", "recoverPanic", "RunWithRecover", "catchPanic", "copyAndRecoverPanic"}, lastName(f))
}

// isHarmless reports whether f only cancels, closes, waits or signals.
func isHarmless(f ast.Expr) bool {
	return slices.Contains([]string{
		"cancel", "cancelExports", "close", "Close", "CloseIdleConnections", "Shutdown", "Kill",
		"Interrupt", "SetDeadline", "SetWriteDeadline", "Wait", "Done", "AfterFunc", "Unix", "Errorf",
		"Lock", "Unlock", "Load", "Store", "CompareAndSwap", "Broadcast", "len", "delete", "notifyChan",
	}, lastName(f))
}

// lastName returns c for the expressions c, a.b.c and a.c().
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		return lastName(e.Fun)
	}
	return ""
}
