package main

import "fmt"

// flags are the command line options, named as in `weir -h`.
type flags struct {
	help      bool
	version   bool
	configure bool // -V
	test      bool
	dump      bool // -T
	quiet     bool
	signal    string
	prefix    string
	errorLog  string
	file      string
	globals   string
}

// parseFlags parses the command line as nginx does: switches may be combined, and an option's value may follow directly
// or be the next argument. The standard flag package supports neither.
func parseFlags(args []string) (flags, error) {
	var f flags
	for len(args) > 0 {
		rest, err := f.parseArg(args[0], args[1:])
		if err != nil {
			return flags{}, err
		}
		args = rest
	}
	switch f.signal {
	case "", "stop", "quit", "reopen", "reload":
		return f, nil
	}
	return flags{}, fmt.Errorf(`invalid option: "-s %s"`, f.signal)
}

// parseArg parses one argument and returns the remaining ones.
func (f *flags) parseArg(word string, rest []string) ([]string, error) {
	switch word {
	case "stop", "quit", "reopen", "reload":
		return nil, fmt.Errorf(`invalid option: "%s"; to tell it to the running weir: weir -s %s`, word, word)
	}
	if word == "" || word[0] != '-' {
		return nil, fmt.Errorf(`invalid option: "%s"`, word)
	}
	for i := 1; i < len(word); i++ {
		if f.setSwitch(word[i]) {
			continue
		}
		value, wants := f.valueOption(word[i])
		if value == nil {
			return nil, fmt.Errorf(`invalid option: "%c"`, word[i])
		}
		*value = word[i+1:]
		if *value == "" && len(rest) > 0 {
			*value, rest = rest[0], rest[1:]
		}
		if *value == "" {
			return nil, fmt.Errorf(`option "-%c" requires %s`, word[i], wants)
		}
		break
	}
	return rest, nil
}

// setSwitch sets the boolean option c, and reports whether c is one.
func (f *flags) setSwitch(c byte) bool {
	switch c {
	case '?', 'h':
		f.help, f.version = true, true
	case 'v':
		f.version = true
	case 'V':
		f.version, f.configure = true, true
	case 't':
		f.test = true
	case 'T':
		f.test, f.dump = true, true
	case 'q':
		f.quiet = true
	default:
		return false
	}
	return true
}

// valueOption returns the destination for the value of option c and a description of that value, or nil if there is no
// such option.
func (f *flags) valueOption(c byte) (*string, string) {
	switch c {
	case 'p':
		return &f.prefix, "directory name"
	case 'e':
		return &f.errorLog, "file name"
	case 'c':
		return &f.file, "file name"
	case 'g':
		return &f.globals, "parameter"
	case 's':
		return &f.signal, "parameter"
	}
	return nil, ""
}
