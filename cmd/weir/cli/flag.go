package cli

import (
	"fmt"
	"slices"
)

// signalNames returns the values of -s.
func signalNames() []string { return []string{"stop", "quit", "reload", "reopen"} }

// nginxFlags are the command line options, named as in `weir -h`.
type nginxFlags struct {
	showHelp         bool
	showVersion      bool
	showBuildInfo    bool // set by -V
	testConfig       bool
	dumpConfig       bool // set by -T
	quiet            bool
	signal           string
	prefix           string
	errorLog         string
	configFile       string
	globalDirectives string
}

// parseFlags parses the command line as nginx does: switches may be combined, and an option's value may follow directly
// or be the next argument. The standard flag package supports neither.
func parseFlags(args []string) (nginxFlags, error) {
	var f nginxFlags
	for len(args) > 0 {
		rest, err := f.parseArg(args[0], args[1:])
		if err != nil {
			return nginxFlags{}, err
		}
		args = rest
	}
	if f.signal != "" && !slices.Contains(signalNames(), f.signal) {
		return nginxFlags{}, fmt.Errorf(`invalid option: "-s %s"%s`, f.signal, didYouMean(f.signal, signalNames()))
	}
	return f, nil
}

// parseArg parses one argument and returns the remaining ones.
func (f *nginxFlags) parseArg(word string, rest []string) ([]string, error) {
	if word == "" || word[0] != '-' {
		return nil, fmt.Errorf(`invalid option: "%s"%s`, word, commandHint(word))
	}
	if err := misplacedRemoteOptionError(word); err != nil {
		return nil, err
	}
	for i := 1; i < len(word); i++ {
		if f.setBoolFlag(word[i]) {
			continue
		}
		value, kind := f.valueFlagTarget(word[i])
		if value == nil {
			return nil, fmt.Errorf(`invalid option: "%c"`, word[i])
		}
		*value = word[i+1:]
		if *value == "" && len(rest) > 0 {
			*value = rest[0]
			rest = rest[1:]
		}
		if *value == "" {
			return nil, fmt.Errorf(`option "-%c" requires %s`, word[i], kind)
		}
		break
	}
	return rest, nil
}

// setBoolFlag sets the boolean option c, and reports whether c is one.
func (f *nginxFlags) setBoolFlag(c byte) bool {
	switch c {
	case '?', 'h':
		f.showHelp = true
		f.showVersion = true
	case 'v':
		f.showVersion = true
	case 'V':
		f.showVersion = true
		f.showBuildInfo = true
	case 't':
		f.testConfig = true
	case 'T':
		f.testConfig = true
		f.dumpConfig = true
	case 'q':
		f.quiet = true
	default:
		return false
	}
	return true
}

// valueFlagTarget returns the destination for the value of option c and a description of that value, or nil if there is no
// such option.
func (f *nginxFlags) valueFlagTarget(c byte) (*string, string) {
	switch c {
	case 'p':
		return &f.prefix, "directory name"
	case 'e':
		return &f.errorLog, "file name"
	case 'c':
		return &f.configFile, "file name"
	case 'g':
		return &f.globalDirectives, "parameter"
	case 's':
		return &f.signal, "parameter"
	}
	return nil, ""
}
