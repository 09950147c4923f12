package repository

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// checkNoSleepInTests requires fast tests to wait for a condition with a deadline, or to use the fake clock of
// testing/synctest. A fake network or disk may sleep on a line whose comment starts with "simulated".
func checkNoSleepInTests(t *testing.T, h repository) {
	packages := map[string][]*ast.File{}
	lines := map[string][]string{}
	for _, s := range h.files {
		if s.isTestCode() {
			packages[s.dir] = append(packages[s.dir], s.ast)
			lines[h.fset.Position(s.ast.Pos()).Filename] = s.lines
		}
	}
	for dir, files := range packages {
		if isIntegrationTestPackage(dir) && dir != harnessDir {
			files = slices.Concat(files, packages[harnessDir])
		}
		for pos, test := range findSleeps(files) {
			if at := h.fset.Position(pos); !strings.Contains(lines[at.Filename][at.Line-1], "// simulated") {
				t.Errorf("%s: %s sleeps; wait for the event, use testing/synctest, or call testtier.Slow", at, test)
			}
		}
	}
}

// sleepFinder follows the calls from the fast tests of one package to its test helpers. It has no type information, so
// a method counts as called once the walked code has mentioned its name and created a value of its receiver type.
type sleepFinder struct {
	bubbles   map[string]bool      // synctest.Test and the helpers that pass a function on to it
	mentioned map[string]string    // "f", ".method" or "type T", each with the first test that reaches it
	test      string               // the test being walked
	sleeps    map[token.Pos]string // each with a test that reaches it
}

// findSleeps returns the sleeps that the fast tests in files reach outside synctest bubbles.
func findSleeps(files []*ast.File) map[token.Pos]string {
	f := sleepFinder{mentioned: map[string]string{}, sleeps: map[token.Pos]string{}}
	var pending []*ast.FuncDecl
	for _, file := range files {
		for _, d := range file.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Body != nil && !leavesFastTier(fn.Body) {
				pending = append(pending, fn)
				if name := fn.Name.Name; (name != "TestMain" && strings.HasPrefix(name, "Test")) || strings.HasPrefix(name, "Fuzz") {
					f.mentioned[name] = name
				}
			}
		}
	}
	f.bubbles = findBubbles(pending)
	for {
		i := slices.IndexFunc(pending, func(fn *ast.FuncDecl) bool { return f.caller(fn) != "" })
		if i < 0 {
			return f.sleeps
		}
		f.test = f.caller(pending[i])
		ast.Inspect(pending[i].Body, f.visit)
		pending = slices.Delete(pending, i, i+1)
	}
}

// findBubbles returns the names of the functions that run a function argument under synctest.
func findBubbles(funcs []*ast.FuncDecl) map[string]bool {
	bubbles := map[string]bool{"synctest.Test": true, "simhost.Test": true, "simnode.Test": true, "nodetest.Run": true}
	takesFunc := func(p *ast.Field) bool { _, ok := p.Type.(*ast.FuncType); return ok }
	for known := 0; known < len(bubbles); {
		known = len(bubbles)
		for _, fn := range funcs {
			if !slices.ContainsFunc(fn.Type.Params.List, takesFunc) {
				continue
			}
			for n := range ast.Preorder(fn.Body) {
				if bubbles[calleeName(n)] {
					bubbles[fn.Name.Name] = true
				}
			}
		}
	}
	return bubbles
}

// caller returns a test that reaches fn, or "" if none is known.
func (f *sleepFinder) caller(fn *ast.FuncDecl) string {
	if fn.Recv == nil {
		return f.mentioned[fn.Name.Name]
	}
	for n := range ast.Preorder(fn.Recv.List[0].Type) {
		if receiver, ok := n.(*ast.Ident); ok && f.mentioned["."+fn.Name.Name] != "" {
			return f.mentioned["type "+receiver.Name]
		}
	}
	return ""
}

func (f *sleepFinder) mention(name string) { f.mentioned[name] = cmp.Or(f.mentioned[name], f.test) }

func (f *sleepFinder) mentionType(x ast.Expr) {
	if name := helperName(x); name != "" {
		f.mention("type " + name)
	}
}

// helperName returns f for the expressions f and harness.f, and "" for any other.
func helperName(x ast.Expr) string {
	switch x := x.(type) {
	case *ast.Ident:
		return x.Name
	case *ast.SelectorExpr:
		if pkg, ok := x.X.(*ast.Ident); ok && pkg.Name == "harness" {
			return x.Sel.Name
		}
	}
	return ""
}

// visit records a sleep or a mentioned name. It is a callback for ast.Inspect.
func (f *sleepFinder) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CompositeLit:
		f.mentionType(n.Type)
	case *ast.ValueSpec:
		f.mentionType(n.Type)
	case *ast.FuncLit:
		return !leavesFastTier(n.Body)
	case *ast.SelectStmt:
		if len(n.Body.List) > 1 { // a timer among several cases is a deadline
			for _, c := range n.Body.List {
				ast.Inspect(&ast.BlockStmt{List: c.(*ast.CommClause).Body}, f.visit)
			}
			return false
		}
	case *ast.UnaryExpr:
		timer, ok := n.X.(*ast.SelectorExpr)
		if n.Op == token.ARROW && (calleeName(n.X) == "time.After" || (ok && calleeName(timer.X) == "time.NewTimer")) {
			f.sleeps[n.Pos()] = f.test
		}
	case *ast.CallExpr:
		name := calleeName(n)
		if name == "time.Sleep" {
			f.sleeps[n.Pos()] = f.test
		}
		if name == "new" {
			f.mentionType(n.Args[0])
		}
		if f.bubbles[name] {
			f.mention(name)
		}
		return !f.bubbles[name]
	case *ast.SelectorExpr:
		f.mention(cmp.Or(helperName(n), "."+n.Sel.Name))
		ast.Inspect(n.X, f.visit)
		return false
	case *ast.Ident:
		f.mention(n.Name)
	}
	return true
}

// leavesFastTier reports whether a function body skips its test in `make test`. Nested functions do not count.
func leavesFastTier(body *ast.BlockStmt) (found bool) {
	names := []string{
		"testtier.Slow", "testtier.Smoke", "testtier.Timed", "testtier.RaceProcesses",
		"program.SkipUnlessMeasuring", "program.SkipUnlessScenariosEnabled", "program.SkipUnlessMachinesEnabled",
	}
	ast.Inspect(body, func(n ast.Node) bool {
		_, nested := n.(*ast.FuncLit)
		found = found || slices.Contains(names, calleeName(n))
		return !nested
	})
	return found
}

// calleeName returns "f" or "x.f" if n is a call of that form, and "" otherwise.
func calleeName(n ast.Node) string {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return ""
	}
	switch fun := call.Fun.(type) {
	case *ast.Ident:
		return fun.Name
	case *ast.SelectorExpr:
		if x, ok := fun.X.(*ast.Ident); ok {
			return x.Name + "." + fun.Sel.Name
		}
	}
	return ""
}

func TestFindSleeps(t *testing.T) {
	t.Parallel()
	const helpers = `func nap() { time.Sleep(1) }; func (x) doze() { <-time.After(1) }; func bubble(t T, f func()) { synctest.Test(t, f) }`
	for body, want := range map[string]int{
		`time.Sleep(1)`:                                     1,
		`y{}.doze()`:                                        0,
		`<-time.After(1)`:                                   1,
		`<-time.NewTimer(1).C`:                              1,
		`for ; !done(); <-time.After(1) {}`:                 1,
		`select { case <-time.After(1): }`:                  1,
		`go nap(); x{}.doze()`:                              2,
		`harness.nap(); harness.x{}.doze()`:                 2,
		`synctest.Test(t, func() {}); nap()`:                1,
		`t.Run("", func() { testtier.Slow(t) }); nap()`:     1,
		`select { case <-time.After(1): nap(); case <-c: }`: 1,
		`select { case <-time.After(1): case <-c: }`:        0,
		`synctest.Test(t, func() { nap() })`:                0,
		`bubble(t, func() { nap() })`:                       0,
		`testtier.Slow(t); t.Run("", func() { nap() })`:     0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+helpers+"; func TestX() { "+body+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(findSleeps([]*ast.File{file})); got != want {
			t.Errorf("%s: found %d sleeps, want %d", body, got, want)
		}
	}
}
