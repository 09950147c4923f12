package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestProgramDirectives(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`local_check /c;`: `/c [] 5s 2s 2 2`,
		`local_check /c -f "a b" '$x' interval=1s timeout=3s fails=4 passes=5;`: `/c ["-f" "a b" "$x"] 3s 1s 4 5`,
		`local_check /c if=/a timeout=9 -- fails=1;`:                            `/c ["if=/a" "timeout=9"] 5s 2s 1 2`,
		`local_check /c timeout=9 --;`:                                          `/c ["timeout=9"] 5s 2s 2 2`,
		`local_check /c -- file --level=1 A=b;`:                                 `/c ["--" "file" "--level=1" "A=b"] 5s 2s 2 2`,
		`local_check /c -- --;`:                                                 `/c ["--"] 5s 2s 2 2`,
		`notify n;`:                                                             `/etc/weir/n [] 30s warning`,
		`notify /n a severity=critical timeout=1m;`:                             `/n ["a"] 1m0s critical`,

		`local_check /c fall=2;`:                  `invalid parameter "fall=2"`,
		`local_check /c fails=2 file;`:            `invalid parameter "file"`,
		`local_check /c fails=0;`:                 `invalid parameter "fails=0"`,
		`local_check /c passes=0;`:                `invalid parameter "passes=0"`,
		`local_check /c interval=10ms;`:           `invalid parameter "interval=10ms"`,
		`local_check /c timeout=0;`:               `invalid parameter "timeout=0"`,
		`local_check /c; local_check /c fails=1;`: `duplicate "local_check"`,
		`local_check $program;`:                   `invalid value`,
		`notify /n severity=info;`:                `invalid parameter "severity=info"`,
		`notify /n; notify /n;`:                   `duplicate "notify"`,
		`http { notify /n; }`:                     `not allowed here`,
		`stream { local_check /c; }`:              `not allowed here`,
	} {
		cfg, err := loadText(text + " events {} http {}")
		got := fmt.Sprint(err)
		if err == nil {
			p := cfg.Programs()[0]
			got = fmt.Sprintf("%s %q %v", p.Path, p.Args, p.Timeout)
			for _, c := range cfg.LocalChecks {
				got += fmt.Sprintf(" %v %d %d", c.Interval, c.Fails, c.Passes)
			}
			for _, n := range cfg.Notifiers {
				got += " " + n.Severity
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestSecretsInCommandLines(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]string{
		"https://chat.example/hooks/T01/0123456789": "hooks/T01/0123456789",
		"Authorization: Bearer abc":                 "Bearer abc",
		"--password=abc":                            "abc",
		"https://localhost/health":                  "",
		"passes=2":                                  "",
		"test -e /run/token && a=b":                 "",
	} {
		if got := commandSecret([]string{"/program", arg}, 1); got != want {
			t.Errorf("%s: got %q, want %q", arg, got, want)
		}
	}
}

func FuzzSplitCommandLine(f *testing.F) {
	f.Add("a b=c -- d=e")
	f.Fuzz(func(t *testing.T, line string) {
		words := strings.Fields(line)
		args, params := splitCommandLine(append(words, "--", "timeout=1"))
		if len(args) != len(words) || len(params) != 1 {
			t.Errorf("%q is split into %q and %q", words, args, params)
		}
	})
}
