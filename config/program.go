package config

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

// Program is a command line of the node's own file. Its directives are in the main context, so no version of the shared
// configuration can name one.
type Program struct {
	Pos     Pos
	Path    string // absolute
	Args    []string
	Timeout time.Duration
}

// SameCommand reports whether both programs have the same path and arguments.
func (p *Program) SameCommand(other *Program) bool {
	return p.Path == other.Path && slices.Equal(p.Args, other.Args)
}

// LocalCheck is a local_check directive.
type LocalCheck struct {
	Program
	Interval time.Duration // between the starts of two runs, which never overlap
	Fails    int           // the failures in a row after which the check fails
	Passes   int           // the successes in a row after which it passes again
}

// Notifier is a notify directive.
type Notifier struct {
	Program
	Severity string // the lowest that is reported: "notice", "warning" or "critical"
}

// Programs returns the programs of local_check and notify.
func (m *Main) Programs() (list []*Program) {
	for _, check := range m.LocalChecks {
		list = append(list, &check.Program)
	}
	for _, notifier := range m.Notifiers {
		list = append(list, &notifier.Program)
	}
	return list
}

const (
	// MaxPrograms is how many local_check directives a configuration may have, and also how many notify directives.
	MaxPrograms = 32

	minCheckInterval = 100 * time.Millisecond
	maxProgramTime   = time.Hour
)

func programDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "local_check", allowedContexts: InMain, allowedArgs: args1OrMore, repeatable: true, secret: commandSecret, apply: addLocalCheck},
		{name: "notify", allowedContexts: InMain, allowedArgs: args1OrMore, repeatable: true, secret: commandSecret, apply: addNotifier},
	}
}

// addLocalCheck parses "local_check PROGRAM [ARGUMENT ...] [--] [interval=TIME] [timeout=TIME] [fails=N] [passes=N]".
func addLocalCheck(s *blockScope, d *Directive) error {
	c := &LocalCheck{Program: Program{Timeout: 5 * time.Second}, Interval: 2 * time.Second, Fails: 2, Passes: 2}
	err := c.parse(s, d, func(name, value string) (ok bool) {
		switch name {
		case "interval":
			c.Interval, ok = parseTime(value, false)
			return ok && c.Interval >= minCheckInterval && c.Interval <= maxProgramTime
		case "fails":
			c.Fails, ok = parseNumber(value)
			return ok && c.Fails > 0
		case "passes":
			c.Passes, ok = parseNumber(value)
			return ok && c.Passes > 0
		}
		return false
	})
	switch checks := s.mainConfig.LocalChecks; {
	case err != nil:
		return err
	case slices.ContainsFunc(checks, func(other *LocalCheck) bool { return other.SameCommand(&c.Program) }):
		return d.Pos.Errorf(`duplicate "local_check" with the same program and arguments`)
	case len(checks) == MaxPrograms:
		return d.Pos.Errorf(`too many "local_check" directives; the limit is %d`, MaxPrograms)
	}
	s.mainConfig.LocalChecks = append(s.mainConfig.LocalChecks, c)
	return nil
}

// addNotifier parses "notify PROGRAM [ARGUMENT ...] [--] [severity=LEVEL] [timeout=TIME]".
func addNotifier(s *blockScope, d *Directive) error {
	n := &Notifier{Program: Program{Timeout: 30 * time.Second}, Severity: "warning"}
	err := n.parse(s, d, func(name, value string) bool {
		n.Severity = value
		return name == "severity" && slices.Contains([]string{"notice", "warning", "critical"}, value)
	})
	switch notifiers := s.mainConfig.Notifiers; {
	case err != nil:
		return err
	case slices.ContainsFunc(notifiers, func(other *Notifier) bool { return other.SameCommand(&n.Program) }):
		return d.Pos.Errorf(`duplicate "notify" with the same program and arguments`)
	case len(notifiers) == MaxPrograms:
		return d.Pos.Errorf(`too many "notify" directives; the limit is %d`, MaxPrograms)
	}
	s.mainConfig.Notifiers = append(s.mainConfig.Notifiers, n)
	return nil
}

// parse sets the command line and the timeout. It passes the other parameters to set, which reports whether they are valid.
func (p *Program) parse(s *blockScope, d *Directive, set func(name, value string) bool) error {
	if d.Args[0] == "" || hasVars(d.Args[0]) || strings.Contains(strings.Join(d.Args, ""), "\x00") {
		return directiveError(d, "invalid value")
	}
	args, params := splitCommandLine(d.Args[1:])
	for _, param := range params {
		name, value, ok := strings.Cut(param, "=")
		if ok && name == "timeout" {
			p.Timeout, ok = parseTime(value, false)
			ok = ok && p.Timeout > 0 && p.Timeout <= maxProgramTime
		} else if ok {
			ok = set(name, value)
		}
		if !ok {
			err := d.Pos.Errorf(`invalid parameter "%s"`, param)
			err.Hint = `if it is an argument of the program, write "--" after the last argument`
			return err
		}
	}
	p.Pos = d.Pos
	p.Path = s.fileFromConfDir(d.Pos, d.Args[0], FileProgram)
	p.Args = slices.Clone(args)
	return nil
}

var parameterForm = regexp.MustCompile(`^[a-z_]+=`)

// splitCommandLine separates a program's arguments from the directive's parameters. The arguments end at a "--" that only parameters
// follow, or else before the first word that has the form of one. A misspelled parameter is thus an error, and not an argument.
func splitCommandLine(words []string) (args, params []string) {
	end := len(words)
	for end > 0 && parameterForm.MatchString(words[end-1]) {
		end--
	}
	if end > 0 && words[end-1] == "--" {
		return words[:end-1], words[end:]
	}
	if first := slices.IndexFunc(words, parameterForm.MatchString); first >= 0 {
		end = first
	}
	return words[:end], words[end:]
}

var httpsURLPath = regexp.MustCompile(`https://[^/\s]+/([^\s"']{16,})`)

// commandSecret marks a credential in a header or a NAME=VALUE argument, and a long path of an HTTPS URL, which is the key of a webhook.
func commandSecret(args []string, i int) string {
	if m := httpsURLPath.FindStringSubmatch(args[i]); m != nil {
		return m[1]
	}
	if end := strings.IndexAny(args[i], ":="); i > 0 && end > 0 && !strings.ContainsAny(args[i][:end], " /") {
		return credentialAfter(args[i][end:end+1])(args, i)
	}
	return ""
}
