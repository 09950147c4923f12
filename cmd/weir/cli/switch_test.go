package cli

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestEverySwitchTakesAValue(t *testing.T) {
	t.Parallel()
	offUnlessTrue := []string{
		"--force", "--now", "--skip-impaired", "--continue-on-timeout", "--accept-shared-config", "--json",
		"--no-watch", "--resume", "--all-upstreams", "--witness",
	}
	for name, target := range new(commandOptions).targets() {
		if _, isSwitch := target.(*bool); !isSwitch {
			continue
		}
		expect := func(want bool, args ...string) {
			e := &commandInvocation{}
			e.opts.output = outputFormatOf(args)
			err := e.parseArgs(args)
			got := *e.opts.targets()[name].(*bool)
			if name == "--json" {
				got = e.opts.printsJSON()
			}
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
			expect(!slices.Contains(offUnlessTrue, name), name+"="+value)
		}
	}
}

func TestUnclearSwitchValueIsReported(t *testing.T) {
	t.Parallel()
	const warning = `--linearizable="" is neither true nor false, and counts as true`
	if got := runSimulated(t, fakeMachine{}, "config version --linearizable="); !strings.Contains(got, warning) {
		t.Error(got)
	}
	if got := runSimulated(t, fakeMachine{}, "config version --linearizable= -o json"); strings.Contains(got, "neither") {
		t.Error(got)
	}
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
