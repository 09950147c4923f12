package cli

import (
	"flag"
	"fmt"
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

// setSwitch sets a switch as an option of the form NAME or NAME=VALUE says. An empty value, as from an unset shell variable, is an error.
func setSwitch(target *bool, option string) error {
	name, value, hasValue := strings.Cut(option, "=")
	isOn, ok := parseSwitchValue(value)
	if hasValue && !ok {
		return fmt.Errorf("invalid value %q for %s; use true or false", value, name)
	}
	*target = isOn || !hasValue
	return nil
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
