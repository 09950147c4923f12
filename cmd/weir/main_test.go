package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// timeout limits every wait in these tests.
const timeout = time.Minute

func TestMain(m *testing.M) { testbuild.Main(m) }

// The exit codes that the manual promises.
const (
	exitChangeRejected = 1
	exitUsage          = 2
	exitUnreachable    = 3
	exitUnhealthy      = 6
)

const (
	explainUsage = "usage: weir explain [-c FILE]"
	keygenUsage  = "usage: weir keygen [sticky] FILE"
)

const usage = `weir version: weir/` + version + `
Usage: weir [-?hvVtTq] [-s signal] [-p prefix]
            [-e filename] [-c filename] [-g directives]
`

func TestCommandLine(t *testing.T) {
	t.Parallel()
	const versionLine = "weir version: weir/" + version + "\n"
	const good = "weir: the configuration file DIR/good.conf syntax is ok\nweir: configuration file DIR/good.conf test is successful\n"
	const bad = "weir: [emerg] unknown directive \"foo\" in DIR/bad.conf:2\n"
	const badTest = bad + "weir: configuration file DIR/bad.conf test failed\n"
	tests := []struct {
		args   string // separated by spaces; DIR is a directory with good.conf and bad.conf
		code   int
		stderr string // expected prefix
		stdout string
	}{
		{"-v", 0, versionLine, ""},
		{"-h", 0, usage, ""},
		{"-?", 0, usage, ""},
		{"-V", 0, versionLine + "built with go", ""},
		{"version", 0, "", versionLine},
		{"--version", 0, "", versionLine},
		{"keygen -x", 1, "weir: invalid option: \"-x\"; usage: weir keygen", ""},
		{"keygen sticky --force", 1, "weir: invalid option: \"--force\"; usage: weir keygen", ""},
		{"help foo", 1, "weir: unknown command, directive or variable \"foo\"", ""},
		{"help stauts", 1, `weir: unknown command, directive or variable "stauts"; did you mean "status"?`, ""},
		{"help proxy_pas", 1, `weir: unknown command, directive or variable "proxy_pas"; did you mean "proxy_pass"?`, ""},
		{"help upstream drian", 2, `weir: unknown command "weir upstream drian"; did you mean "drain"?`, ""},
		{"stauts", 1, `weir: invalid option: "stauts"; did you mean "weir status"?`, ""},
		{"relaod", 1, `weir: invalid option: "relaod"; did you mean "weir -s reload"?`, ""},
		{"members", 1, `weir: invalid option: "members"; did you mean "weir cluster members"?`, ""},
		{"-c DIR/good.conf status", 1, `weir: invalid option: "status"; put the command before the options`, ""},
		{"cluster memebrs", 2, `weir: unknown command "weir cluster memebrs"; did you mean "members"?`, ""},
		{"status --sockte", 2, `weir: invalid option: "--sockte"; did you mean "--socket"?`, ""},
		{"status --json", 2, `weir: invalid option: "--json"; use "-o json"`, ""},
		{"upstream drain app a --why x", 2, `weir: invalid option: "--why"; use "--reason"`, ""},
		{"reload", 1, "weir: invalid option: \"reload\"; did you mean \"weir -s reload\"?\n", ""},
		{"-x", 1, "weir: invalid option: \"x\"\n", ""},
		{"-vx", 1, "weir: invalid option: \"x\"\n", ""},
		{"foo", 1, "weir: invalid option: \"foo\"; run \"weir help\" for usage\n", ""},
		{"-v foo", 1, "weir: invalid option: \"foo\"; run \"weir help\" for usage\n", ""},
		{"-c", 1, "weir: option \"-c\" requires file name\n", ""},
		{"-p", 1, "weir: option \"-p\" requires directory name\n", ""},
		{"-e", 1, "weir: option \"-e\" requires file name\n", ""},
		{"-g", 1, "weir: option \"-g\" requires parameter\n", ""},
		{"-s", 1, "weir: option \"-s\" requires parameter\n", ""},
		{"-tg", 1, "weir: option \"-g\" requires parameter\n", ""},
		{"-s foo", 1, "weir: invalid option: \"-s foo\"\n", ""},
		{"-ssto", 1, "weir: invalid option: \"-s sto\"; did you mean \"stop\"?\n", ""},

		{"-t -c DIR/good.conf", 0, good, ""},
		{"-t -cDIR/good.conf", 0, good, ""},
		{"-tc DIR/good.conf", 0, good, ""},
		{"-tcDIR/good.conf", 0, good, ""},
		{"-t -p DIR -c good.conf", 0, good, ""},
		{"-t -pDIR/ -cgood.conf", 0, good, ""},
		{"-vt -c DIR/good.conf", 0, versionLine + good, ""},
		{"-t -q -c DIR/good.conf", 0, "", ""},
		{"-tq -c DIR/good.conf", 0, "", ""},
		{"-T -c DIR/good.conf", 0, good, "# configuration file DIR/good.conf:\nGOOD\n"},
		{"-Tq -c DIR/good.conf", 0, "", "# configuration file DIR/good.conf:\nGOOD\n"},
		{"-t -c DIR/bad.conf", 1, badTest, ""},
		{"-tq -c DIR/bad.conf", 1, badTest, ""},
		{"-T -c DIR/bad.conf", 1, badTest, ""},
		{"-c DIR/bad.conf", 1, bad, ""},
		{"-s reload -c DIR/bad.conf", 1, bad, ""},
		{"-s reload -c DIR/good.conf", 1, "weir: [error] open() \"DIR/weir.pid\" failed (2: No such file or directory): is weir running?\n", ""},
		{"-t -c DIR/no.conf", 1, "weir: [emerg] open() \"DIR/no.conf\" failed (2: No such file or directory)\n" +
			"weir: to get started, save this minimal configuration in that file and test it with \"weir -t\":\n\nevents {}\n", ""},
		{"-t -c DIR/good.conf -g foo", 1, "weir: [emerg] unexpected end of parameter, expecting \";\" in command line\n", ""},
		{"-t -c DIR/good.conf -g foo;", 1, "weir: [emerg] unknown directive \"foo\" in command line\n", ""},
		{"-t -c DIR/good.conf -g daemon\ton;", 0, good, ""},
		{"-t -c DIR", 1, "weir: [", ""},
	}
	dir := t.TempDir()
	goodText := "pid DIR/weir.pid; error_log DIR/error.log notice;\nhttp { access_log off; server { listen unix:DIR/http.sock; } }\n"
	for name, text := range map[string]string{"good.conf": goodText, "bad.conf": "http { server { listen unix:DIR/http.sock; } }\nfoo bar;\n"} {
		writeFile(t, filepath.Join(dir, name), strings.ReplaceAll(text, "DIR", dir))
	}
	for _, tt := range tests {
		t.Run(tt.args, func(t *testing.T) {
			t.Parallel()
			fill := strings.NewReplacer("DIR", dir, "GOOD", strings.ReplaceAll(goodText, "DIR", dir)).Replace
			var stdout, stderr bytes.Buffer
			code := run(append([]string{"weir"}, strings.Split(fill(tt.args), " ")...), &stdout, &stderr)
			if code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
			if got, want := stderr.String(), fill(tt.stderr); !strings.HasPrefix(got, want) || (want == "" && got != "") {
				t.Errorf("stderr:\n%swant:\n%s", got, want)
			}
			if got, want := stdout.String(), fill(tt.stdout); got != want {
				t.Errorf("stdout:\n%swant:\n%s", got, want)
			}
		})
	}
}

// TestHelp checks that the help command writes to stdout, where pagers read.
func TestHelp(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"help": usage, "--help": usage, "explain --help": explainUsage, "help explain": explainUsage, "help cluster": "usage: weir cluster COMMAND",
		"cluster help": "usage: weir cluster COMMAND", "upstream help": "usage: weir upstream COMMAND", "explain help": explainUsage,
		"keygen -h": keygenUsage, "keygen sticky --help": keygenUsage, "help keygen": keygenUsage, "keygen help": keygenUsage,
	} {
		var stdout, stderr bytes.Buffer
		code := run(append([]string{"weir"}, strings.Fields(line)...), &stdout, &stderr)
		if code != 0 || stderr.Len() > 0 || !strings.HasPrefix(stdout.String(), want) {
			t.Errorf("%s: %d, %s%s", line, code, &stdout, &stderr)
		}
	}
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestOrdinaryUser checks that a user who cannot write root's paths gets instructions for running without them.
func TestOrdinaryUser(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	log := filepath.Join(dir, "closed", "error.log")
	writeFile(t, filepath.Join(dir, "weir.conf"), "error_log "+log+";\nhttp { access_log off; server { listen unix:"+dir+"/http.sock; } }\n")
	if err := os.Mkdir(filepath.Dir(log), 0); err != nil {
		t.Fatal(err)
	}
	want := "weir: run weir as root, or use ports from 1024 up"
	if os.Geteuid() == 0 {
		want = "test is successful"
	}
	var stdout, stderr bytes.Buffer
	run([]string{"weir", "-t", "-c", filepath.Join(dir, "weir.conf")}, &stdout, &stderr)
	if !strings.Contains(stderr.String(), want) {
		t.Errorf("%s, want %q", &stderr, want)
	}
}
