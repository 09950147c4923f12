package configlint

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// Finding is one occurrence of a risky pattern.
type Finding struct {
	Pos     config.Pos
	Rule    string
	Message string
	Fix     string
}

// MissingResolverRule names the only rule whose findings a directive in an unknown outer block would usually remove.
const MissingResolverRule = "missing-resolver"

type rule struct {
	name  string // comments refer to it, so it never changes
	check func(*linter)
}

func rules() []rule {
	return []rule{
		{"allow-without-deny", checkAllowWithoutDeny},
		{"unreachable-access-rule", checkUnreachableAccessRule},
		{"access-rules-dropped", checkAccessRulesDropped},
		{"satisfy-any-allow-all", checkSatisfyAnyAllowAll},
		{"return-bypasses-access", checkReturnBypassesAccess},
		{"regex-overrides-prefix", checkRegexOverridesPrefix},
		{"real-ip-from-anyone", checkRealIPFromAnyone},
		{"alias-traversal", checkAliasTraversal},
		{"proxy-pass-traversal", checkProxyPassTraversal},
		{"slash-mismatch", checkSlashMismatch},
		{"proxy-pass-drops-path", checkProxyPassDropsPath},
		{"system-root", checkSystemRoot},
		{"if-skips-try-files", checkIfSkipsTryFiles},
		{"add-header-dropped", checkAddHeaderDropped},
		{"proxy-header-dropped", checkProxyHeaderDropped},
		{"duplicate-content-type", checkDuplicateContentType},
		{"cached-set-cookie", checkCachedSetCookie},
		{"unanchored-origin", checkUnanchoredOrigin},
		{"decoded-uri", checkDecodedURI},
		{"redirect-without-scheme", checkRedirectWithoutScheme},
		{"client-chooses-backend", checkClientChoosesBackend},
		{MissingResolverRule, checkMissingResolver},
		{"error-log-off", checkErrorLogOff},
	}
}

// linter holds the state of one run.
type linter struct {
	http       *config.HTTP // empty without an http block
	blocks     []*block     // of http and stream, parents first
	directives []*directive // parents first
	rule       string       // the rule that is running
	silenced   map[ruleAt]bool
	reported   map[ruleAt]bool // a file may be included many times
	findings   []Finding
}

type ruleAt struct {
	rule string
	pos  config.Pos
}

// Findings applies all rules to a configuration that was built from tree. The result is sorted by position.
func Findings(cfg *config.Config, tree []*config.Directive) []Finding {
	l := &linter{
		http:       cmp.Or(cfg.HTTP, &config.HTTP{}),
		blocks:     listBlocks(cfg),
		directives: listDirectives(tree),
		silenced:   map[ruleAt]bool{},
		reported:   map[ruleAt]bool{},
	}
	l.readComments(cfg.Files)
	for _, r := range rules() {
		l.rule = r.name
		r.check(l)
	}
	slices.SortStableFunc(l.findings, func(a, b Finding) int { return comparePos(a.Pos, b.Pos) })
	return l.findings
}

func comparePos(a, b config.Pos) int { return cmp.Or(strings.Compare(a.File, b.File), a.Line-b.Line) }

// report records a finding of the running rule, unless a comment on its directive or on a block around it silences that rule.
func (l *linter) report(in *scope, at config.Pos, message, fix string) {
	key := ruleAt{l.rule, at}
	if l.reported[key] || l.isSilenced(&scope{pos: at, outer: in}) {
		return
	}
	l.reported[key] = true
	l.findings = append(l.findings, Finding{Pos: at, Rule: l.rule, Message: message, Fix: fix})
}

var plainWord = regexp.MustCompile(`^[^\s;{}"'#]+$`)

// word returns an argument as it must be written in a file.
func word(arg string) string {
	if plainWord.MatchString(arg) {
		return arg
	}
	return "'" + strings.ReplaceAll(arg, "'", `\'`) + "'"
}

// writeInstead returns the fix that replaces the directive of a finding.
func writeInstead(name string, args ...string) string {
	for _, arg := range args {
		name += " " + word(arg)
	}
	return `write "` + name + `;"`
}
