package cli

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// parseSwitchValue parses the VALUE of --switch=VALUE. ok is false if it is neither true nor false.
func parseSwitchValue(text string) (isOn, ok bool) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, true
	case "false", "f", "no", "n", "off", "0":
		return false, true
	}
	return false, false
}

// switchState returns the state that an option of the form NAME or NAME=VALUE gives a switch.
//
// A value such as that of an unset shell variable is unclear. Scripts have always been able to pass one, so it is no error. It must not
// lift a guard, so it turns --force off, but --dry-run on. It has never selected JSON.
func switchState(option string) (isOn, isClear bool) {
	name, value, hasValue := strings.Cut(option, "=")
	if !hasValue {
		return true, true
	}
	if isOn, ok := parseSwitchValue(value); ok {
		return isOn, true
	}
	offUnlessTrue := []string{
		"--force", "--now", "--skip-impaired", "--continue-on-timeout", "--accept-shared-config", "--json",
		"--no-watch", "--resume", "--all-upstreams", "--witness",
	}
	return !slices.Contains(offUnlessTrue, name), false
}

// setSwitch sets a switch as an option of the form NAME or NAME=VALUE says.
func (o *commandOptions) setSwitch(target *bool, option string) {
	isOn, isClear := switchState(option)
	*target = isOn
	if !isClear {
		o.unclearSwitches = append(o.unclearSwitches, option)
	}
}

// warnOfUnclearSwitches says how such values were taken, unless the standard error is for JSON.
func (o *commandOptions) warnOfUnclearSwitches(stderr io.Writer) {
	if o.printsJSON() {
		return
	}
	for _, option := range o.unclearSwitches {
		name, value, _ := strings.Cut(option, "=")
		isOn, _ := switchState(option)
		fmt.Fprintf(stderr, "weir: [warn] %s=%q is neither true nor false, and counts as %t\n", name, value, isOn)
	}
}

// switchFlag is a boolean flag of package flag that accepts the values of parseSwitchValue.
type switchFlag struct{ flag.Value }

// IsBoolFlag tells package flag that the value is optional.
func (switchFlag) IsBoolFlag() bool { return true }

// String implements flag.Value. Package flag also calls it on the zero value.
func (switchFlag) String() string { return "" }

// Set implements flag.Value.
func (f switchFlag) Set(text string) error {
	if isOn, ok := parseSwitchValue(text); ok {
		text = strconv.FormatBool(isOn)
	}
	return f.Value.Set(text)
}

// acceptSwitchValues makes a switchFlag of each boolean flag.
func acceptSwitchValues(set *flag.FlagSet) {
	set.VisitAll(func(f *flag.Flag) {
		if value, ok := f.Value.(interface{ IsBoolFlag() bool }); ok && value.IsBoolFlag() {
			f.Value = switchFlag{f.Value}
		}
	})
}
