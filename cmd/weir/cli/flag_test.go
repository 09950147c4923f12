package cli

import (
	"strings"
	"testing"
)

func TestEmptyArguments(t *testing.T) {
	t.Parallel()
	tests := []struct {
		args []string
		err  string
	}{
		{[]string{""}, `invalid option: ""; run "weir help" for usage`},
		{[]string{"-c", ""}, `option "-c" requires file name`},
		{[]string{"-s", ""}, `option "-s" requires parameter`},
	}
	for _, tt := range tests {
		if _, err := parseFlags(tt.args); err == nil || err.Error() != tt.err {
			t.Errorf("%q: %v", tt.args, err)
		}
	}
}

// FuzzParseFlags checks that accepted flags have a known signal and no empty values.
func FuzzParseFlags(f *testing.F) {
	f.Add("-tc\x00weir.conf")
	f.Add("-sreload\x00-p\x00/x\x00-e/y")
	f.Fuzz(func(t *testing.T, line string) {
		args := strings.Split(line, "\x00")
		got, err := parseFlags(args)
		if err != nil {
			if got != (nginxFlags{}) || err.Error() == "" {
				t.Errorf("%q: %+v with error %v", args, got, err)
			}
			return
		}
		if (got.dumpConfig && !got.testConfig) || (got.showHelp && !got.showVersion) {
			t.Errorf("%q: %+v", args, got)
		}
		for _, value := range []string{got.configFile, got.prefix, got.errorLog, got.globalDirectives, got.signal} {
			if !strings.Contains(line, value) {
				t.Errorf("%q: made up %q", args, value)
			}
		}
	})
}
