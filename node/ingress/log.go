package ingress

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

const (
	defaultLogFormat = `$remote_addr - $remote_user [$time_local] "$request" $status $body_bytes_sent "$http_referer" "$http_user_agent" ` +
		`$request_length $request_time [$proxy_upstream_name] [$proxy_alternative_upstream_name] $upstream_addr $upstream_response_length ` +
		`$upstream_response_time $upstream_status $req_id`
	defaultStreamLogFormat = `[$remote_addr] [$time_local] $protocol $status $bytes_sent $bytes_received $session_time`
)

func logKeys() []setting {
	path := matching(`(/|syslog:)[!-#%-~]+|stderr`, "an absolute path without variables, or a syslog: address")
	return []setting{
		{
			name: "log-format-upstream", syntax: anyText, defaultValue: defaultLogFormat,
			summary: "The format of the access log; by default that of ingress-nginx. An unknown variable has no value",
		},
		{name: "log-format-escape-json", syntax: boolean, summary: "Escapes its variables for JSON"},
		{name: "log-format-escape-none", syntax: boolean, summary: "Does not escape them"},
		{name: "log-format-stream", syntax: anyText, defaultValue: defaultStreamLogFormat, summary: "The format for TCP and UDP sessions"},
		{name: "disable-access-log", syntax: boolean, summary: "Logs neither requests nor sessions"},
		{name: "disable-http-access-log", syntax: boolean, summary: "Logs no requests"},
		{name: "disable-stream-access-log", syntax: boolean, summary: "Logs no sessions"},
		{name: "skip-access-log-urls", syntax: patternList, summary: "The URIs, or `~` and a regular expression, that are not logged"},
		{
			name: "enable-access-log-for-default-backend", syntax: boolean, defaultValue: "true",
			summary: "Logs the requests that match no host. In ingress-nginx the default is `false`",
		},
		{name: "enable-auth-access-log", syntax: flagAsOnOff, directive: "log_subrequest", summary: "Logs requests to `auth-url` and mirrors"},
		{
			name: "access-log-path", syntax: path, defaultValue: "/dev/stdout",
			summary: "A standard stream, a `syslog:` address, or a file below `--run-dir`",
		},
		{name: "http-access-log-path", syntax: path, summary: "The same, only for requests"},
		{name: "stream-access-log-path", syntax: path, summary: "The same, only for sessions"},
		{
			name: "access-log-params", syntax: wordsOf(matching(`(buffer|flush)=[0-9]\w*|gzip(=[1-9])?`, "buffer=SIZE, flush=TIME or gzip")),
			summary: "Buffering, such as `buffer=16k flush=1m`",
		},
		{
			name: "error-log-level", syntax: oneOf("debug", "info", "notice", "warn", "error", "crit", "alert", "emerg"),
			summary: "The level for messages about requests and sessions; by default `--log-level`",
		},
		{name: "error-log-path", syntax: path, summary: "Where they go; by default to the standard error"},
		{name: "enable-syslog", syntax: boolean, summary: "Sends both logs of requests to syslog instead"},
		{name: "syslog-host", syntax: domain, summary: "The syslog server"},
		{name: "syslog-port", syntax: number(1, 65535), defaultValue: "514", summary: "Its UDP port"},
	}
}

// standardLogPath resolves the names that are links to the standard streams in the image of ingress-nginx.
func standardLogPath(path string) string {
	switch path {
	case "/var/log/nginx/access.log":
		return "/dev/stdout"
	case "/var/log/nginx/error.log":
		return "/dev/stderr"
	}
	return path
}

var variableReference = regexp.MustCompile(`\$(?:\w+|\{\w+\})`)

func logVariablePos(format config.Pos, name string) config.Pos {
	return partOf(format, "variable "+ascii.ToLower(name))
}

// logFormat returns the log_format for a key. It replaces unknown variables instead of defining them, because an access rule that uses
// one must still fail.
func (s *settings) logFormat(key, name, escape string) directives {
	v := s.values[key]
	var lines []string
	for line := range strings.Lines(v.text) {
		lines = append(lines, ascii.TrimSpace(line))
	}
	text := strings.Join(lines, " ")
	hasUnknown := false
	repaired := variableReference.ReplaceAllStringFunc(text, func(reference string) string {
		variable := strings.Trim(reference, "${}")
		if v.pos == defaultsPos || s.addPart(logVariablePos(v.pos, variable)) == "" {
			return "${" + variable + "}"
		}
		hasUnknown = true
		s.findings.add(key, Warning, "the variable $%s is unknown, so it is logged without a value", variable)
		if escape == "default" {
			return "-"
		}
		return ""
	})
	if hasUnknown {
		text = repaired
	}
	return one(v.pos, "log_format", name, "escape="+escape, text)
}

// accessLog returns the access_log of a block, "http" or "stream". syslog, if it is set, replaces the path.
func (s *settings) accessLog(block string, syslog value, args ...string) directives {
	for _, key := range []string{"disable-access-log", fmt.Sprintf("disable-%s-access-log", block)} {
		if v := s.values[key]; v.isTrue() {
			return one(v.pos, "access_log", "off")
		}
	}
	path := cmp.Or(syslog, s.values.first(block+"-access-log-path", "access-log-path"))
	if !strings.HasPrefix(path.text, "syslog:") {
		args = append(args, s.values["access-log-params"].words()...)
	}
	return one(path.pos, "access_log", slices.Insert(args, 0, standardLogPath(path.text))...)
}

// errorLog returns the error_log of a block, if it differs from that of the process.
func (s *settings) errorLog(syslog value) directives {
	path := cmp.Or(syslog, s.values["error-log-path"])
	level := s.values["error-log-level"]
	if !path.isSet() && !level.isSet() {
		return nil
	}
	return one(cmp.Or(path, level).pos, "error_log", cmp.Or(standardLogPath(path.text), "stderr"), cmp.Or(level.text, s.LogLevel))
}

func (s *settings) syslogAddress() value {
	host := s.values["syslog-host"]
	switch v := s.values["enable-syslog"]; {
	case !v.isTrue():
	case !host.isSet():
		s.findings.add(v.name, Ignored, `it needs "syslog-host"`)
	default:
		return value{text: "syslog:server=" + net.JoinHostPort(host.text, s.values["syslog-port"].text), pos: host.pos}
	}
	return value{}
}

func (s *settings) addLogs() {
	syslog := s.syslogAddress()
	s.http.append(s.errorLog(syslog)...)
	args := []string{"upstreaminfo"}
	if skipped := s.values["skip-access-log-urls"]; skipped.isSet() || s.mentions("loggable") {
		s.http.addMap(cmp.Or(skipped.pos, defaultsPos), "$request_uri", "$loggable", append(patternEntries(skipped, "0"), "default", "1")...)
		args = append(args, "if=$loggable")
	}
	escape := "default"
	switch {
	case s.values["log-format-escape-none"].isTrue():
		escape = "none"
	case s.values["log-format-escape-json"].isTrue():
		escape = "json"
	}
	log := s.accessLog("http", syslog, args...)
	if log[0].Args[0] == "off" && !s.mentions("upstreaminfo") {
		delete(s.values, "log-format-upstream") // so that no location sets its variables
	} else {
		s.http.append(s.logFormat("log-format-upstream", "upstreaminfo", escape)...)
	}
	s.http.append(log...)
}
