package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

func runHelpCommand(words ...string) (code int, stdout, stderr string) {
	var out, errOut strings.Builder
	p := Program{Stdout: &out, Stderr: &errOut}
	code = p.Run(append([]string{"help"}, words...))
	return code, out.String(), errOut.String()
}

// listedTopics returns the arguments of the commands in a list of topics.
func listedTopics(output string) (topics [][]string) {
	for _, m := range regexp.MustCompile(`(?m)^      weir help (.*)`).FindAllStringSubmatch(output, -1) {
		topics = append(topics, strings.Fields(m[1]))
	}
	return topics
}

func TestHelpFindsTopics(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	for query, guide := range map[string]string{
		"drain":           "runtime-changes",
		"canary":          "canary-releases",
		"websocket":       "websockets",
		"502":             "troubleshooting-502",
		"srv":             "service-discovery",
		"logged out":      "troubleshooting-sessions",
		"slow":            "troubleshooting-slow-requests",
		"Troubleshooting": "troubleshooting",
		"504":             "troubleshooting-502",
		"sticky":          "sticky-sessions",
		"letsencrypt":     "certificates",
		"RATE LIMITS":     "rate-limiting",
		"failover":        "failover",
		"backup":          "backup",
		"keepalived":      "migrating-from-keepalived",
		"postgres":        "tcp-udp",
		"wildc":           "wildcard-certificates",
		"cors":            "reverse-proxy",
	} {
		code, stdout, stderr := runHelpCommand(strings.Fields(query)...)
		topics := listedTopics(stdout)
		rank := slices.IndexFunc(topics, func(args []string) bool { return args[0] == "guides/"+guide })
		if code != 0 || rank < 0 || rank >= 3 {
			t.Errorf("weir help %s exits with %d; want 0, and %s among the first three topics:\n%s%s", query, code, guide, stdout, stderr)
		}
	}
}

func TestHelpListsCommandsThatPrintTheTopics(t *testing.T) {
	t.Parallel()
	_, list, _ := runHelpCommand("Upstreams")
	topics := listedTopics(list)
	if len(topics) != maxSearchResults {
		t.Fatalf("got %d topics, want %d:\n%s", len(topics), maxSearchResults, list)
	}
	for _, args := range topics {
		if code, stdout, stderr := runHelpCommand(args...); code != 0 || strings.HasPrefix(stdout, "Topics") {
			t.Errorf("weir help %v: exit code %d:\n%s%s", args, code, stdout, stderr)
		}
	}
}

func TestHelpArguments(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args string // separated by commas
		code int
		want string // matches the start of the output
	}{
		{"topics", 0, `Run .*guides/getting-started +Getting started`},
		{"logged out", 0, `Topics for "logged out":`},
		{"PROXY_PASS", 0, `Topics for "PROXY_PASS":\n[^\n]*\n +weir help proxy_pass\n`},
		{"--until-idle", 0, `Topics for "--until-idle":.*rolling-deployments`},
		{"breaking,changes", 0, `Topics [^\n]*\n[^\n]*\n +weir help reference/upgrade-notes\n`},
		{"--for", 0, `weir version`},
		{"backup", 0, `usage: weir backup .*\nRelated topics:`},
		{"sticky,sessions", 0, `sticky .*\nRelated topics:`},
		{"reference/commands", 0, `Command-line reference\n=.*\nweir help\n-`},
		{"reference/commands,synopsis", 0, `Command-line reference > Synopsis\n`},
		{"docs/reference/commands.md#synopsis", 0, `Command-line reference > Synopsis\n`},
		{"reference/commands,synopsys", 1, `weir: reference/commands has no section "synopsys"; did you mean "synopsis"`},
		{"host,not,found", 0, `Topics for "host not found":`},
		{"websocket,idle,xyzzy", 0, `Topics [^\n]*\n[^\n]*\n +weir help guides/websockets`},
		{"upstream,timed,out", 0, `Topics for "upstream timed out":`},
		{"cluster,nodes", exitUsage, `\nRelated topics:.*weir: unknown command "weir cluster nodes"`},
		{"$cache", 1, `weir: unknown command, directive or variable "\$cache"`},
		{"", 1, `weir: unknown command, directive or variable ""`},
	} {
		code, stdout, stderr := runHelpCommand(strings.Split(c.args, ",")...)
		if code != c.code || !regexp.MustCompile("(?s)^"+c.want).MatchString(stdout+stderr) {
			t.Errorf("weir help %s: got %d, %.200q; want %d, %q", c.args, code, stdout+stderr, c.code, c.want)
		}
	}
}
