package lb

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/accesslog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/variable"
)

// openLogs creates the set of access logs for an http or stream block.
func (c *compiler) openLogs(h *config.HTTP) *accesslog.LogSet {
	o := accesslog.Options{Outputs: c.b.options.Logs, Variables: c.varTable, Formats: h.LogFormats, ErrorLog: c.b.options.Log, BaseDir: c.g.conf.Prefix}
	o.Tasks = c.b.options.Tasks
	o.IncludeTraceIDs = h.OTel.Exporter != nil
	if c.block != config.InStream { // stream (TCP/UDP) sessions have no document root
		o.DocumentRootExists = documentRootExists
	}
	logs := accesslog.NewLogSet(o)
	c.g.accessLogs = append(c.g.accessLogs, logs)
	return logs
}

// openOverriddenLogs opens the logs of an http or stream block, so that their files exist even if every server has its own.
// Nothing is written to them then, so a failure is only a warning. Call it after compiling the servers.
func (c *compiler) openOverriddenLogs(h *config.HTTP) {
	if c.b.options.Logs == nil {
		return
	}
	configured := slices.DeleteFunc(slices.Clone(h.AccessLogs), func(l config.AccessLog) bool { return l.Pos.IsZero() })
	_, accessErr := c.accessLogs.Open(configured)
	_, err := c.errorLog(h.ErrorLogs)
	if err := cmp.Or(accessErr, err); err != nil {
		c.b.options.Log.Logf(errorlog.Warn, 0, "cannot open a log that no server uses: %v", err)
	}
}

func (c *compiler) compileLogging(s *site.Settings, conf *config.Settings) (err error) {
	s.SecretReplacer = c.secretReplacer
	s.ErrorLogTagTemplates, err = variable.CompileNamed(c.varTable, conf.ErrorLogTags)
	if err != nil {
		return err
	}
	if c.b.options.Logs == nil {
		return nil
	}
	s.Log, err = c.errorLog(conf.ErrorLogs)
	if err != nil {
		return err
	}
	s.AccessLog, err = c.accessLogs.Open(conf.AccessLogs)
	return err
}

// errorLog opens an error log, sharing it between equal settings. If Options.Logs is nil it returns a nil logger, which
// discards messages.
func (c *compiler) errorLog(logs []config.ErrorLog) (*errorlog.Logger, error) {
	if c.b.options.Logs == nil {
		return nil, nil
	}
	targets, key, err := errorLogTargets(logs)
	if err != nil {
		return nil, err
	}
	if l := c.loggers[key]; l != nil {
		return l, nil
	}
	l, err := c.b.options.Logs.Open(targets)
	if err != nil {
		return nil, logs[0].Pos.Errorf("%v", err)
	}
	c.loggers[key] = l
	c.g.errorLogs = append(c.g.errorLogs, l)
	return l, nil
}

// documentRootExists reports whether a request's root directory exists. It is checked before creating a log file whose name has
// variables.
func documentRootExists(s variable.Source) bool {
	r, ok := s.(*request.Request)
	if !ok || r.Root == nil {
		return false
	}
	info, err := os.Stat(r.RootDir())
	return err == nil && info.IsDir()
}

// errorLogTargets converts error_log settings to log targets. Equal settings yield the same key.
func errorLogTargets(logs []config.ErrorLog) (targets []errorlog.Target, key string, err error) {
	for i := range logs {
		l := &logs[i]
		level, err := errorlog.ParseLevel(l.Level)
		if err != nil {
			return nil, "", l.Pos.Errorf("%v", err)
		}
		t := errorlog.Target{Level: level, Path: l.Path, Stderr: l.Stderr, JSON: l.JSON}
		if s := l.Syslog; s != nil {
			t.Syslog = &errorlog.SyslogOptions{Server: s.Server, Facility: s.Facility, Tag: s.Tag, NoHost: s.NoHost}
			key += fmt.Sprintf("%+v", *t.Syslog)
		}
		key += fmt.Sprintf(" %d %s %t %t;", level, l.Path, l.Stderr, l.JSON)
		targets = append(targets, t)
	}
	return targets, key, nil
}
