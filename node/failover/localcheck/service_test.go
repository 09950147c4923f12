package localcheck

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

func configWith(paths ...string) *config.Config {
	cfg := &config.Config{}
	for _, path := range paths {
		conf := &config.LocalCheck{Program: config.Program{Path: path}, Interval: time.Second, Fails: 3, Passes: 2}
		cfg.LocalChecks = append(cfg.LocalChecks, conf)
	}
	return cfg
}

// recordAll records results, in which "x" is a failure and "." a success. It returns the states after them in the same form.
func recordAll(c *check, results string) (states string) {
	for _, r := range results {
		c.record(strings.Trim(string(r), "."))
		states += map[bool]string{true: "x", false: "."}[c.IsFailing]
	}
	return states
}

func TestResultsMustRepeat(t *testing.T) {
	t.Parallel()
	for results, want := range map[string]string{
		".xx.xxx.x..x": "......xxxx..",
		"x..":          "xx.", // the first result decides alone
	} {
		svc := &Service{isStarting: true}
		svc.replaceChecks(configWith("/a"))
		if !svc.facts().IsAwaited {
			t.Error("the first result is not awaited")
		}
		if got := recordAll(svc.checks[0], results); got != want || svc.facts().IsAwaited {
			t.Errorf("%s: got %s and %+v, want %s", results, got, svc.facts(), want)
		}
	}
}

func TestReloadAndUpgradeKeepState(t *testing.T) {
	t.Parallel()
	upgrade := func(old *Service) *Service {
		var saved bytes.Buffer
		svc := &Service{}
		if err := errors.Join(old.save(&saved), svc.load(saved.Bytes())); err != nil {
			t.Fatal(err)
		}
		return svc
	}
	reload := func(old *Service) *Service { return old }
	for _, c := range []struct {
		before, path string
		isFailing    bool
		after, want  string
	}{
		{".xx", "/a", false, "x", "x"},
		{"x", "/a", true, "..", "x."},
		{".", "/edited", false, "xxx", "..x"},
		{"x", "/edited", true, ".", "."},
	} {
		for _, next := range []func(*Service) *Service{reload, upgrade} {
			svc := &Service{isStarting: true}
			svc.replaceChecks(configWith("/a"))
			recordAll(svc.checks[0], c.before)
			svc = next(svc)
			svc.replaceChecks(configWith(c.path))
			facts := svc.facts()
			if got := recordAll(svc.checks[0], c.after); got != c.want || facts.IsAwaited || (facts.Failure != "") != c.isFailing {
				t.Errorf("%+v: got %+v, and then %s", c, facts, got)
			}
		}
	}
}

func TestNamesAreUnique(t *testing.T) {
	t.Parallel()
	svc := &Service{}
	svc.replaceChecks(configWith("/a/test", "/test-2", "/b/test"))
	if got := svc.checks[0].name + " " + svc.checks[1].name + " " + svc.checks[2].name; got != "test test-2 test-3" {
		t.Errorf("got %s", got)
	}
}
