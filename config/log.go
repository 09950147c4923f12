package config

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// ErrorLog is one error_log directive.
type ErrorLog struct {
	Pos    Pos
	Path   string  // absolute path of the log file; empty for Stderr and Syslog
	Stderr bool    // the standard error stream
	Syslog *Syslog // nil unless the target is syslog:
	Level  string  // one of debug, info, notice, warn, error, crit, alert or emerg
	JSON   bool    // one JSON object per line
}

// NamedText is a name with a value that may contain variables.
type NamedText struct {
	Name  string
	Value Text
}

// JSONLogFormat is the name of the built-in JSON access log format. A log_format of that name replaces it.
const JSONLogFormat = "weir_json"

// Syslog is a syslog: target of access_log or error_log.
type Syslog struct {
	Server   string // "host:port" (default port 514) or "unix:/path"
	Facility string // local7 by default
	Severity string // info by default; access_log only
	Tag      string // "nginx" by default
	NoHost   bool   // omit the hostname field
}

// AccessLog is one access_log.
type AccessLog struct {
	Pos    Pos
	Path   Text    // log file; absolute unless it begins with a variable; empty with Syslog
	Syslog *Syslog // nil unless the target is syslog:
	Format string  // name of a LogFormat
	Buffer int64   // bytes; 0: unbuffered
	Flush  time.Duration
	Gzip   int  // compression level; 0: none
	If     Text // the if= condition for logging; if unset, always log
}

// LogEscapeMode is the escape parameter of log_format.
type LogEscapeMode uint8

// Values of the escape parameter.
const (
	EscapeDefault LogEscapeMode = iota
	EscapeJSON
	EscapeNone
)

// LogFormat is one log_format.
type LogFormat struct {
	Pos    Pos
	Name   string
	Escape LogEscapeMode
	Format Text // the log_format strings, concatenated
}

// combinedFormat returns the predefined log format.
func combinedFormat() *LogFormat {
	return &LogFormat{Name: "combined", Format: Text{Value: `$remote_addr - $remote_user [$time_local] ` +
		`"$request" $status $body_bytes_sent "$http_referer" "$http_user_agent"`}}
}

// setLogDefaults sets the default access log. Error logs are inherited from the main context.
func (s *Settings) setLogDefaults(o *Options) {
	s.AccessLogs = []AccessLog{{Path: Text{Value: o.AccessLog}, Format: "combined"}}
	s.LogNotFound = true
}

func logDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "error_log", allowedContexts: InMain | inHTTPServerLocation, allowedArgs: args1OrMore, repeatable: true, apply: setErrorLog},
		{name: "access_log", allowedContexts: inHTTPServerLocationIf | InLimitExcept, allowedArgs: args1OrMore, repeatable: true, apply: setAccessLog},
		{name: "log_format", allowedContexts: InHTTP, allowedArgs: args2OrMore, repeatable: true, apply: setLogFormat},
		repeatableHTTPSpec("error_log_tag", args2, setErrorLogTag),
		httpDirectiveSpec("log_not_found", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.LogNotFound })),
	}
}

// logLevels returns the error_log levels and syslog severities, from least to most verbose.
func logLevels() []string {
	return []string{"emerg", "alert", "crit", "error", "warn", "notice", "info", "debug"}
}

func setErrorLog(s *blockScope, d *Directive) error {
	e := ErrorLog{Pos: d.Pos, Level: "error"}
	switch target := d.Args[0]; {
	case target == "stderr":
		e.Stderr = true
	case strings.HasPrefix(target, "memory:"):
		return d.Pos.Errorf(`"error_log" with "memory:" is not supported by weir: log to a file, stderr or syslog instead`)
	case strings.HasPrefix(target, "syslog:"):
		sys, err := parseSyslog(d, target[len("syslog:"):])
		if err != nil {
			return err
		}
		e.Syslog = sys
	default:
		e.Path = s.logFile(d.Pos, target)
	}
	levels := d.Args[1:]
	if i := slices.Index(levels, "json"); i >= 0 {
		e.JSON = true
		levels = slices.Concat(levels[:i], levels[i+1:])
	}
	for i, level := range levels {
		switch {
		case i > 0:
			return d.Pos.Errorf(`duplicate log level "%s"`, level)
		case strings.HasPrefix(level, "debug_"):
			// nginx has a debug level per subsystem; weir has only one.
			level = "debug"
		case indexFold(logLevels(), level) < 0:
			return d.Pos.Errorf(`invalid log level "%s"`, level)
		}
		e.Level = level
	}
	list := &s.mainConfig.ErrorLogs
	if s.settings != nil {
		list = &s.settings.ErrorLogs
	}
	appendOverridingInherited(s, d.Name, list, e)
	return nil
}

func setErrorLogTag(s *blockScope, d *Directive) error {
	const reservedTagNames = "level timestamp pid tid cnum msg errno errtext truncated client server request subrequest upstream host referrer"
	switch name := d.Args[0]; {
	case !isWordWithDotsOrHyphens(name):
		return d.Pos.Errorf(`invalid tag name "%s": use letters, digits, "_", "-" and "."`, name)
	case slices.Contains(strings.Split(reservedTagNames, " "), name):
		return d.Pos.Errorf(`tag name "%s" is reserved for a built-in field of the error log`, name)
	}
	return appendNamedText(s, d, &s.settings.ErrorLogTags)
}

// appendNamedText appends the two arguments of d to a list whose names are unique.
func appendNamedText(s *blockScope, d *Directive, list *[]NamedText) error {
	if !utf8.ValidString(d.Args[0]) {
		return d.Pos.Errorf(`the name argument of the "%s" directive is not valid UTF-8`, d.Name)
	}
	if !s.markDirectiveSeen(d.Name + " " + d.Args[0]) {
		return d.Pos.Errorf(`duplicate "%s" name "%s"`, d.Name, d.Args[0])
	}
	appendOverridingInherited(s, d.Name, list, NamedText{d.Args[0], d.argText(1)})
	return nil
}

func syslogFacilities() []string {
	return []string{"kern", "user", "mail", "daemon", "auth", "intern", "lpr", "news", "uucp", "clock", "authpriv", "ftp",
		"ntp", "audit", "alert", "cron", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7"}
}

// parseSyslog parses the parameter list after "syslog:".
func parseSyslog(d *Directive, text string) (*Syslog, error) {
	sys := &Syslog{}
	for _, p := range strings.Split(text, ",") {
		name, v, _ := strings.Cut(p, "=")
		var err error
		switch {
		case p == "nohostname":
			sys.NoHost = true
		case name == "server":
			err = sys.setServer(d, v)
		case name == "facility":
			err = sys.setKeyword(d, &sys.Facility, name, v, syslogFacilities())
		case name == "severity":
			err = sys.setKeyword(d, &sys.Severity, name, v, logLevels())
		case name == "tag":
			err = sys.setTag(d, v)
		default:
			err = d.Pos.Errorf(`unknown syslog parameter "%s"`, p)
		}
		if err != nil {
			return nil, err
		}
	}
	if sys.Server == "" {
		return nil, d.Pos.Errorf("no syslog server specified")
	}
	sys.Facility = cmp.Or(sys.Facility, "local7")
	sys.Severity = cmp.Or(sys.Severity, "info")
	sys.Tag = cmp.Or(sys.Tag, "nginx")
	return sys, nil
}

func (sys *Syslog) setServer(d *Directive, v string) error {
	if sys.Server != "" {
		return d.Pos.Errorf(`duplicate syslog "server"`)
	}
	hp, errMsg := parseHostPort(v, 514, false)
	if errMsg != "" {
		return d.Pos.Errorf(`%s in syslog server "%s"`, errMsg, v)
	}
	sys.Server = hp.String()
	return nil
}

func (sys *Syslog) setKeyword(d *Directive, at *string, name, v string, allowed []string) error {
	if *at != "" {
		return d.Pos.Errorf(`duplicate syslog "%s"`, name)
	}
	i := indexFold(allowed, v)
	if i < 0 {
		return d.Pos.Errorf(`unknown syslog %s "%s"`, name, v)
	}
	*at = allowed[i]
	return nil
}

func (sys *Syslog) setTag(d *Directive, v string) error {
	switch {
	case sys.Tag != "":
		return d.Pos.Errorf(`duplicate syslog "tag"`)
	case v == "":
		return d.Pos.Errorf(`empty syslog "tag"`)
	case len(v) > 32:
		return d.Pos.Errorf(`syslog tag length exceeds 32`)
	case !isAlnumUnderscore(v):
		return d.Pos.Errorf(`syslog "tag" only allows alphanumeric characters and underscore`)
	}
	sys.Tag = v
	return nil
}

// isAlnumUnderscore reports whether s consists of letters, digits and underscores.
func isAlnumUnderscore(s string) bool {
	for i := range len(s) {
		c := s[i]
		if !(c == '_' || (c >= '0' && c <= '9') || (c|0x20 >= 'a' && c|0x20 <= 'z')) {
			return false
		}
	}
	return s != ""
}

// isWordWithDotsOrHyphens is like isAlnumUnderscore but also allows hyphens and dots.
func isWordWithDotsOrHyphens(s string) bool {
	return isAlnumUnderscore(strings.NewReplacer("-", "_", ".", "_").Replace(s))
}

func setLogFormat(s *blockScope, d *Directive) error {
	f := &LogFormat{Pos: d.Pos, Name: d.Args[0]}
	if s.hasLogFormat(f.Name) {
		return d.Pos.Errorf(`duplicate "log_format" name "%s"`, f.Name)
	}
	parts := d.Args[1:]
	if kind, ok := strings.CutPrefix(parts[0], "escape="); ok {
		f.Escape, ok = lookupKeyword([]keywordValue[LogEscapeMode]{{"default", EscapeDefault}, {"json", EscapeJSON}, {"none", EscapeNone}}, kind)
		if !ok {
			return d.Pos.Errorf(`unknown log format escaping "%s"`, kind)
		}
		parts = parts[1:]
	}
	var text strings.Builder
	for n, part := range parts {
		i := strings.LastIndexByte(part, '$')
		// When joining log_format strings, rewrite a trailing $name as ${name}, or the next string would become part of the name.
		if more := strings.Join(parts[n+1:], ""); i >= 0 && more != "" && isAlnumUnderscore(part[i+1:]+more[:1]) {
			part = part[:i] + "${" + part[i+1:] + "}"
		}
		text.WriteString(part)
	}
	f.Format = Text{Value: text.String(), Pos: d.Pos}
	d.argsWithVars = append(d.argsWithVars, f.Format)
	recordDeclaration(s.builder, s.httpBlock, "log_format", f.Name, f)
	s.httpBlock.LogFormats = append(s.httpBlock.LogFormats, f)
	return nil
}

func setAccessLog(s *blockScope, d *Directive) error {
	const accessLogOffKey = "access_log off"
	list := &s.settings.AccessLogs
	if d.Args[0] == "off" {
		if len(d.Args) > 1 {
			return invalidParam(d, d.Args[1])
		}
		appendOverridingInherited[AccessLog](s, d.Name, list)
		s.seenDirectives[accessLogOffKey] = true
		*list = nil
		return nil
	}
	a := AccessLog{Pos: d.Pos, Format: "combined"}
	if target, ok := strings.CutPrefix(d.Args[0], "syslog:"); ok {
		sys, err := parseSyslog(d, target)
		if err != nil {
			return err
		}
		a.Syslog = sys
	} else {
		a.Path = d.argText(0)
		if !s.rejectVariablePath(a.Path.Value) && !strings.HasPrefix(a.Path.Value, "$") {
			a.Path.Value = s.logFile(d.Pos, a.Path.Value)
		}
	}
	if len(d.Args) == 1 && !s.hasLogFormat(a.Format) { // access_log needs a format name in a stream block, which has no default format
		return d.Pos.Errorf("log format is not specified")
	}
	if len(d.Args) > 1 {
		if err := a.parseParams(s, d); err != nil {
			return err
		}
	}
	if s.seenDirectives[accessLogOffKey] {
		return nil
	}
	appendOverridingInherited(s, d.Name, list, a)
	return nil
}

// parseParams parses the format name of an access_log and the parameters after it.
func (a *AccessLog) parseParams(s *blockScope, d *Directive) error {
	a.Format = d.Args[1]
	if !s.hasLogFormat(a.Format) && a.Format != JSONLogFormat {
		return d.Pos.Errorf(`unknown log format "%s"`, a.Format)
	}
	for _, p := range d.Args[2:] {
		name, v, _ := strings.Cut(p, "=")
		ok := true
		switch {
		case name == "buffer":
			a.Buffer, ok = parseSize(v)
			if !ok || a.Buffer == 0 {
				return d.Pos.Errorf(`invalid buffer size "%s"`, v)
			}
		case name == "flush":
			a.Flush, ok = parseTime(v, false)
			if !ok || a.Flush == 0 {
				return d.Pos.Errorf(`invalid flush time "%s"`, v)
			}
		case p == "gzip":
			a.Gzip = 1
		case name == "gzip":
			a.Gzip, ok = parseNumber(v)
			if !ok || a.Gzip < 1 || a.Gzip > 9 {
				return d.Pos.Errorf(`invalid compression level "%s"`, v)
			}
		case name == "if" && v != "":
			a.If = d.text(v)
		default:
			return invalidParam(d, p)
		}
	}
	return a.checkBuffering(d)
}

// checkBuffering validates the buffer, flush and gzip parameters and sets the default buffer size for gzip.
func (a *AccessLog) checkBuffering(d *Directive) error {
	if a.Flush > 0 && a.Buffer == 0 && a.Gzip == 0 {
		return d.Pos.Errorf(`no buffer is defined for access_log "%s"`, d.Args[0])
	}
	if a.Gzip > 0 && a.Buffer == 0 {
		a.Buffer = 64 << 10
	}
	if a.Buffer == 0 {
		return nil
	}
	if a.Syslog != nil {
		return d.Pos.Errorf(`logs to syslog cannot be buffered`)
	}
	if hasVars(d.Args[0]) {
		return d.Pos.Errorf(`buffered logs cannot have variables in name`)
	}
	return nil
}

func (s *blockScope) hasLogFormat(name string) bool {
	return findDeclared[LogFormat](s.builder, s.httpBlock, "log_format", name) != nil
}
