package repository

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// Lines should end at about column 140; maxLineWidth is the hard limit.
const (
	maxLineWidth = 160
	tabWidth     = 4
)

// A statementRule returns the numbers of the lines of s that break it.
type statementRule func(h repository, s sourceFile) []int

// checkStatements returns a repository rule that reports each line that breaks rule.
func checkStatements(rule statementRule, message string) func(*testing.T, repository) {
	return func(t *testing.T, h repository) {
		for _, s := range h.files {
			for _, line := range rule(h, s) {
				t.Errorf("%s:%d: %s", s.path, line, message)
			}
		}
	}
}

// headerSideEffects finds if and switch headers that do more than declare what the condition tests.
func headerSideEffects(h repository, s sourceFile) (lines []int) {
	for n := range ast.Preorder(s.ast) {
		if init, conditions := splitHeader(n); init != nil && !declaresTestedNames(init, conditions) {
			lines = append(lines, h.line(n))
		}
	}
	return lines
}

// splitHeader returns the init statement of an if or switch statement, and the expressions that the statement tests.
func splitHeader(n ast.Node) (init ast.Stmt, conditions []ast.Node) {
	switch n := n.(type) {
	case *ast.IfStmt:
		return n.Init, []ast.Node{n.Cond}
	case *ast.TypeSwitchStmt:
		return n.Init, []ast.Node{n.Assign}
	case *ast.SwitchStmt:
		if n.Tag != nil {
			conditions = append(conditions, n.Tag)
		}
		for _, clause := range n.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				conditions = append(conditions, e)
			}
		}
		return n.Init, conditions
	}
	return nil, nil
}

// declaresTestedNames reports whether init declares the results of one expression, of which the conditions test at least one, or two
// values, both of which they test.
func declaresTestedNames(init ast.Stmt, conditions []ast.Node) bool {
	assign, ok := init.(*ast.AssignStmt)
	if !ok || assign.Tok != token.DEFINE {
		return false
	}
	tested := 0
	for _, name := range assign.Lhs {
		if slices.ContainsFunc(conditions, func(c ast.Node) bool { return containsExpr(c, name) }) {
			tested++
		}
	}
	return len(assign.Rhs) <= 2 && tested >= len(assign.Rhs)
}

// containsExpr reports whether an expression with the text of e occurs in root. The f of x.f does not count as one.
func containsExpr(root ast.Node, e ast.Expr) (found bool) {
	want := types.ExprString(e)
	ast.PreorderStack(root, nil, func(n ast.Node, parents []ast.Node) bool {
		if len(parents) > 0 {
			if selector, ok := parents[len(parents)-1].(*ast.SelectorExpr); ok && selector.Sel == n {
				return false
			}
		}
		if candidate, ok := n.(ast.Expr); ok && types.ExprString(candidate) == want {
			found = true
		}
		return !found
	})
	return found
}

// parallelAssignments finds statements that assign several values and are neither a swap nor a pair. Headers, where a second
// statement does not fit, are left to headerSideEffects.
func parallelAssignments(h repository, s sourceFile) (lines []int) {
	for n := range ast.Preorder(s.ast) {
		var statements []ast.Stmt
		switch n := n.(type) {
		case *ast.BlockStmt:
			statements = n.List
		case *ast.CaseClause:
			statements = n.Body
		case *ast.CommClause:
			statements = n.Body
		}
		for _, statement := range statements {
			assign, ok := statement.(*ast.AssignStmt)
			if !ok || len(assign.Rhs) == 1 {
				continue
			}
			if !isSwap(assign) && !isPair(assign) {
				lines = append(lines, h.line(assign))
			}
		}
	}
	return lines
}

// isSwap reports whether the old value of each target is used for another target.
func isSwap(assign *ast.AssignStmt) bool {
	for i, target := range assign.Lhs {
		others := slices.Concat(assign.Rhs[:i], assign.Rhs[i+1:])
		if !slices.ContainsFunc(others, func(value ast.Expr) bool { return containsExpr(value, target) }) {
			return false
		}
	}
	return true
}

// isPair reports whether two variables get two bounds, as in "low, high := 0, len(s)", or two parts of one value, as in
// "first, rest := s[0], s[1:]".
func isPair(assign *ast.AssignStmt) bool {
	if len(assign.Lhs) != 2 {
		return false
	}
	for _, target := range assign.Lhs {
		if _, ok := target.(*ast.Ident); !ok {
			return false
		}
	}
	a, b := assign.Rhs[0], assign.Rhs[1]
	if isBound(a) && isBound(b) {
		return true
	}
	return indexedValue(a) != "" && indexedValue(a) == indexedValue(b)
}

// isBound reports whether e is an integer literal or a length.
func isBound(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return e.Kind == token.INT
	case *ast.CallExpr:
		return types.ExprString(e.Fun) == "len"
	}
	return false
}

// indexedValue returns the x of x[i] or x[i:j], and "" for other expressions.
func indexedValue(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.IndexExpr:
		return types.ExprString(e.X)
	case *ast.SliceExpr:
		return types.ExprString(e.X)
	}
	return ""
}

// mixedConditions finds && directly within ||.
func mixedConditions(h repository, s sourceFile) (lines []int) {
	isAnd := func(e ast.Expr) bool {
		binary, ok := e.(*ast.BinaryExpr)
		return ok && binary.Op == token.LAND
	}
	for n := range ast.Preorder(s.ast) {
		or, ok := n.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		if isAnd(or.X) || isAnd(or.Y) {
			lines = append(lines, h.line(or))
		}
	}
	return lines
}

// longLines finds lines over maxLineWidth, except those of a multi-line raw string, where a break would change the value.
func longLines(h repository, s sourceFile) (lines []int) {
	inRawString := map[int]bool{}
	for n := range ast.Preorder(s.ast) {
		if literal, ok := n.(*ast.BasicLit); ok && strings.Contains(literal.Value, "\n") {
			for i := range strings.Count(literal.Value, "\n") + 1 {
				inRawString[h.line(literal)+i] = true
			}
		}
	}
	for i, line := range s.lines {
		width := utf8.RuneCountInString(line) + (tabWidth-1)*strings.Count(line, "\t")
		if width > maxLineWidth && !inRawString[i+1] {
			lines = append(lines, i+1)
		}
	}
	return lines
}

func TestStatementRules(t *testing.T) {
	t.Parallel()
	filler := strings.Repeat("x", maxLineWidth-len("// "))
	for _, c := range []struct {
		name      string
		rule      statementRule
		good, bad []string
	}{
		{
			name: "header side effects",
			rule: headerSideEffects,
			good: []string{
				"if err := f(); err != nil {}",
				"if v, ok := m[k]; ok {}",
				"if got, want := f(), 1; got != want {}",
				"switch n := f(); { case n > 0: }",
				"switch v := f(); v.(type) {}",
				"for i = 0; i < n; i++ {}",
			},
			bad: []string{
				"if err = f(); err != nil {}",
				"if n++; n > 1 {}",
				"if f(); done {}",
				"if a {} else if c <- 1; b {}",
				"if n := f(); s.n > 0 {}",
				"if a, b := f(), g(); a {}",
				"if a, b, c := 1, 2, 3; a+b > c {}",
				"switch n = f(); n {}",
				"switch v = f(); v.(type) {}",
			},
		},
		{
			name: "parallel assignments",
			rule: parallelAssignments,
			good: []string{
				"n, err := f()",
				"s[i], s[j] = s[j], s[i]",
				"full, spare = spare[:0], full",
				"low, high := 0, len(s)",
				"first, rest := s[0], s[1:]",
				"for i, j := f(), g(); i < j; i, j = i+1, j-1 {}",
			},
			bad: []string{
				"a, b := f(), g()",
				"s.a, s.b = 0, 0",
				"a, b, c := 0, 0, 0",
				"a, b := s[0], t[0]",
				"old, s.v = s.v, nil",
				`switch { default: n, name = 0, "" }`,
				"select { default: a, b = c, d }",
			},
		},
		{
			name: "mixed conditions",
			rule: mixedConditions,
			good: []string{"_ = a || b || c", "_ = (a && b) || c", "_ = a && (b || c)"},
			bad:  []string{"_ = a && b || c", "_ = a || b && c"},
		},
		{
			name: "long lines",
			rule: longLines,
			good: []string{"// " + filler, "// é" + filler[1:], "_ = `\n" + filler + filler + "\n`"},
			bad:  []string{"// x" + filler, "\t// " + filler[3:], "_ = `" + filler + "`"},
		},
	} {
		for _, body := range slices.Concat(c.good, c.bad) {
			text := "package p\nfunc _() {\n" + body + "\n}\n"
			h := repository{fset: token.NewFileSet()}
			file, err := parser.ParseFile(h.fset, "sample.go", text, 0)
			if err != nil {
				t.Fatal(err)
			}
			var want []int
			if slices.Contains(c.bad, body) {
				want = []int{3}
			}
			if got := c.rule(h, sourceFile{ast: file, lines: strings.Split(text, "\n")}); !slices.Equal(got, want) {
				t.Errorf("%s: %q: reported lines %v, want %v", c.name, body, got, want)
			}
		}
	}
}
