package config

import (
	"slices"
	"strings"
)

// RewriteInstruction is one step of a server's or location's rewrite phase.
type RewriteInstruction interface{ isInstruction() }

func (*Set) isInstruction()     {}
func (*Rewrite) isInstruction() {}
func (*Return) isInstruction()  {}
func (*Break) isInstruction()   {}
func (*If) isInstruction()      {}

// Set is a set, set_escape_uri or set_unescape_uri directive.
type Set struct {
	Pos      Pos
	Name     string // variable, without $
	Value    Text
	Escape   bool // percent-encode the value
	Unescape bool // percent-decode the value
}

// RewriteFlag is the last argument of rewrite.
type RewriteFlag uint8

// Flags of rewrite.
const (
	RewriteNoFlag    RewriteFlag = iota // no flag: continue with the next instruction
	RewriteLast                         // search for a location again
	RewriteBreak                        // end the rewrite phase here
	RewriteRedirect                     // redirect with 302
	RewritePermanent                    // redirect with 301
)

// Rewrite is a rewrite directive. A replacement that begins with http://, https:// or $scheme redirects (302) even
// without a flag; Flag already reflects that.
type Rewrite struct {
	Pos         Pos
	Regex       Regex
	Replacement Text // replacement URI, without any trailing "?"
	DropArgs    bool // the replacement ended in "?": do not append the query string
	Flag        RewriteFlag
	External    bool // Replacement is an absolute URL, sent unchanged in a redirect's Location header
}

// Return is a return directive.
type Return struct {
	Pos  Pos
	Code int  // status code; 302 if only a URL was specified
	Text Text // URL or body; zero Text if none
}

// Break is a break directive.
type Break struct{ Pos Pos }

// If is an if block.
type If struct {
	Pos       Pos
	Condition Condition
	// Body is an unnamed location whose settings, instructions and content handler apply if the condition is true. It
	// inherits the enclosing location's Proxy unless it sets its own.
	Body *Location
}

// ConditionKind is the kind of a condition.
type ConditionKind uint8

// Tests of an if condition.
const (
	ConditionTruthy       ConditionKind = iota // variable is neither empty nor "0"
	ConditionEqual                             // variable equals Value
	ConditionRegex                             // variable matches Regex
	ConditionIsFile                            // -f: Value names a file
	ConditionIsDir                             // -d: Value names a directory
	ConditionPathExists                        // -e: Value names a file, directory or symbolic link
	ConditionIsExecutable                      // -x: Value names an executable
)

// Condition is the parenthesized expression of an if.
type Condition struct {
	Test     ConditionKind
	Negate   bool
	Variable Text  // "$name", for ConditionTruthy, ConditionEqual and ConditionRegex
	Value    Text  // operand of ConditionEqual and the file tests
	Regex    Regex // pattern of ConditionRegex
}

func rewriteDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "return", allowedContexts: inRewriteContexts, allowedArgs: args1 | args2, repeatable: true, apply: setReturn},
		{name: "rewrite", allowedContexts: inRewriteContexts, allowedArgs: args2 | args3, repeatable: true, apply: setRewrite,
			supportNote: `a resulting URI with a ".." segment returns 404 if it maps to a static file; use root or alias to reach another directory`},
		{name: "set", allowedContexts: inRewriteContexts, allowedArgs: args2, repeatable: true, apply: setVariable},
		{name: "set_escape_uri", allowedContexts: inRewriteContexts, allowedArgs: args1 | args2, repeatable: true, apply: setVariable},
		{name: "set_unescape_uri", allowedContexts: inRewriteContexts, allowedArgs: args1 | args2, repeatable: true, apply: setVariable},
		{name: "break", allowedContexts: inRewriteContexts, allowedArgs: args0, repeatable: true, apply: setBreak},
		{name: "if", allowedContexts: InServer | InLocation, allowedArgs: args1OrMore | argsBlock, repeatable: true, apply: setIf},
	}
}

// addInstruction appends a step to the block's rewrite phase.
func (s *blockScope) addInstruction(i RewriteInstruction) {
	if s.location != nil {
		s.location.Rewrite = append(s.location.Rewrite, i)
		return
	}
	s.server.Rewrite = append(s.server.Rewrite, i)
}

// isURL reports whether text is an absolute URL rather than a path.
func isURL(text string) bool {
	return strings.HasPrefix(text, "http://") || strings.HasPrefix(text, "https://") || strings.HasPrefix(text, "$scheme")
}

func setReturn(s *blockScope, d *Directive) error {
	r := &Return{Pos: d.Pos}
	code, ok := parseNumber(d.Args[0])
	switch {
	case ok && code <= 999:
		r.Code = code
		if len(d.Args) == 2 {
			r.Text = d.argText(1)
		}
	case !ok && len(d.Args) == 1 && isURL(d.Args[0]):
		r.Code = 302
		r.Text = d.argText(0)
	default:
		return d.Pos.Errorf(`invalid return code "%s"`, d.Args[0])
	}
	s.addInstruction(r)
	return nil
}

func setRewrite(s *blockScope, d *Directive) error {
	r := &Rewrite{Pos: d.Pos, Regex: Regex{Pattern: d.Args[0], Pos: d.Pos}, Replacement: d.argText(1)}
	if r.Replacement.Value == "" {
		return d.Pos.Errorf("empty replacement")
	}
	if isURL(r.Replacement.Value) {
		r.External = true
		r.Flag = RewriteRedirect
	}
	if len(d.Args) == 3 {
		flag, ok := lookupKeywordExact([]keywordValue[RewriteFlag]{
			{"last", RewriteLast}, {"break", RewriteBreak}, {"redirect", RewriteRedirect}, {"permanent", RewritePermanent},
		}, d.Args[2])
		if !ok {
			return invalidParam(d, d.Args[2])
		}
		// An absolute URL is a redirect even with "last" or "break".
		if !r.External || flag == RewritePermanent {
			r.Flag = flag
		}
	}
	if v, ok := strings.CutSuffix(r.Replacement.Value, "?"); ok {
		r.Replacement.Value = v
		r.DropArgs = true
	}
	s.addInstruction(r)
	return nil
}

func setVariable(s *blockScope, d *Directive) error {
	set, err := parseSet(d)
	if err == nil {
		set.Escape = d.Name == "set_escape_uri"
		set.Unescape = d.Name == "set_unescape_uri"
		s.addInstruction(set)
	}
	return err
}

// parseSet parses "$variable [value]". Without a value, as in "set_escape_uri $x", the variable's current value is
// used.
func parseSet(d *Directive) (*Set, error) {
	name, err := parseVariableName(d, d.Args[0])
	if err != nil {
		return nil, err
	}
	return &Set{Pos: d.Pos, Name: name, Value: d.argText(len(d.Args) - 1)}, nil
}

func setBreak(s *blockScope, d *Directive) error {
	s.addInstruction(&Break{Pos: d.Pos})
	return nil
}

// setIf appends the if instruction immediately, to keep its order, and builds its body once the enclosing block's
// settings are complete.
func setIf(s *blockScope, d *Directive) error {
	c, err := parseCondition(d)
	if err != nil {
		return err
	}
	op := &If{Pos: d.Pos, Condition: c}
	s.addInstruction(op)
	in := InServerIf
	if s.location != nil {
		in = InLocationIf
	}
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
		op.Body = &Location{Pos: d.Pos, Kind: MatchIfBlock}
		if s.location != nil {
			op.Body.copyContentHandler(s.location)
		}
		return buildLocation(s, d, op.Body, in)
	})
	return nil
}

// parseCondition parses the arguments of an if. The parentheses may be separate words or attached to their neighbors.
func parseCondition(d *Directive) (Condition, error) {
	invalid := func(w string) (Condition, error) { return Condition{}, d.Pos.Errorf(`invalid condition "%s"`, w) }
	w := slices.Clone(d.Args)
	last := len(w) - 1
	if !strings.HasPrefix(w[0], "(") {
		return invalid(w[0])
	}
	w[0] = w[0][1:]
	if !strings.HasSuffix(w[last], ")") {
		return invalid(w[last])
	}
	w[last] = strings.TrimSuffix(w[last], ")")
	if w[last] == "" {
		w = w[:last]
	}
	if len(w) > 0 && w[0] == "" {
		w = w[1:]
	}
	switch {
	case len(w) == 0:
		return invalid("")
	case len(w[0]) > 1 && w[0][0] == '$':
		return parseVariableCondition(d, w)
	case len(w) == 2:
		if c, ok := parseFileCondition(d, w); ok {
			return c, nil
		}
	}
	return invalid(w[0])
}

func parseVariableCondition(d *Directive, w []string) (Condition, error) {
	c := Condition{Variable: d.text(w[0])}
	if len(w) == 1 {
		return c, nil
	}
	if len(w) != 3 {
		return c, d.Pos.Errorf(`invalid condition "%s"`, w[0])
	}
	op := strings.TrimPrefix(w[1], "!")
	c.Negate = op != w[1]
	switch op {
	case "=":
		c.Test = ConditionEqual
		c.Value = d.text(w[2])
	case "~", "~*":
		c.Test = ConditionRegex
		c.Regex = Regex{Pattern: w[2], NoCase: op == "~*", Pos: d.Pos}
	default:
		return c, d.Pos.Errorf(`unexpected "%s" in condition`, w[1])
	}
	return c, nil
}

func parseFileCondition(d *Directive, w []string) (Condition, bool) {
	op := strings.TrimPrefix(w[0], "!")
	test, ok := lookupKeywordExact([]keywordValue[ConditionKind]{
		{"-f", ConditionIsFile},
		{"-d", ConditionIsDir},
		{"-e", ConditionPathExists},
		{"-x", ConditionIsExecutable},
	}, op)
	return Condition{Test: test, Negate: op != w[0], Value: d.text(w[1])}, ok
}
