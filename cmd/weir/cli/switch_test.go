package cli

import (
	"os"
	"testing"
)

func TestEverySwitchTakesAValue(t *testing.T) {
	t.Parallel()
	for name, target := range new(commandOptions).targets() {
		if _, isSwitch := target.(*bool); !isSwitch {
			continue
		}
		expect := func(want bool, args ...string) {
			e := &commandInvocation{}
			err := e.parseArgs(args)
			got := *e.opts.targets()[name].(*bool)
			if err != nil || got != want {
				t.Errorf("%q: got %t, %v", args, got, err)
			}
		}
		expect(true, name)
		for _, value := range []string{"true", "True", "1", "yes", "y", "ON", "t"} {
			expect(true, name+"="+value)
		}
		for _, value := range []string{"false", "FALSE", "0", "no", "n", "off", "f", "false\r"} {
			expect(false, name+"="+value)
			expect(false, name, name+"="+value)
		}
		for _, value := range []string{"", "none", "client"} {
			if err := new(commandInvocation).parseArgs([]string{name + "=" + value}); err == nil {
				t.Errorf("%s=%s was accepted", name, value)
			}
		}
	}
}

func TestInvalidSwitchValueIsUsageError(t *testing.T) {
	d := newSiteDir(t)
	d.expect("config apply ./site.conf --dry-run=maybe", exitUsage, `invalid value "maybe" for --dry-run; use true or false`)
	d.expect("node drain --force=", exitUsage, `invalid value "" for --force`)
	d.expect("keygen ./key --if-not-exists=", exitUsage, `invalid value "" for --if-not-exists`)
}

func TestKeygenSwitchTakesAValue(t *testing.T) {
	d := newSiteDir(t)
	d.expect("keygen ./key --if-not-exists=no", 0, "!created")
	d.expect("keygen ./key --if-not-exists=false", 1, "File exists")
	d.expect("keygen ./key --if-not-exists=true", 0, "already holds")
	if _, err := os.Stat(d.path + "key"); err != nil {
		t.Error(err)
	}
}

func TestIngressSwitchesTakeTheSameValues(t *testing.T) {
	t.Parallel()
	f, err := parseIngressFlags([]string{"--update-status=no", "--exclusive-hosts=on", "--enable-ssl-passthrough", "--version=off"})
	if err != nil || f.UpdateStatus || !f.ExclusiveHosts || !f.SSLPassthrough {
		t.Fatalf("got %+v, %v", f, err)
	}
	if _, err := parseIngressFlags([]string{"--update-status="}); err == nil {
		t.Error("an empty value was accepted")
	}
}
