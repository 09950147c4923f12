package config

import "time"

// mainDirectives returns the directives of the main and events contexts.
func mainDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "user", contexts: InMain, args: args1 | args2, set: setUser},
		{name: "worker_processes", contexts: InMain, args: args1, set: setWorkers,
			reason: "weir is one process; the number is that of the CPUs it uses at a time, and auto is the default"},
		{name: "worker_rlimit_nofile", contexts: InMain, args: args1, set: setNofile,
			reason: "for each of `worker_processes`, as in nginx: weir may open as many files as they could together"},
		{name: "worker_shutdown_timeout", contexts: InMain, args: args1, set: msec(func(s *scope) *time.Duration { return &s.main.WorkerShutdown }),
			reason: "applies to graceful shutdown and upgrades, not to reloads: a reload never closes active requests, WebSockets or TCP sessions"},
		{name: "shutdown_delay", contexts: InMain, args: args1, set: msec(func(s *scope) *time.Duration { return &s.main.ShutdownDelay }),
			reason: "weir's own: after QUIT the node says that it drains, and takes clients for so long before its ports close"},
		{name: "pid", contexts: InMain, args: args1, set: func(s *scope, d *Directive) error {
			s.main.PID = s.prefixPath(d.Args[0])
			return nil
		}},
		{name: "daemon", contexts: InMain, args: argsFlag, set: flag(func(s *scope) *bool { return &s.main.Daemon }),
			reason: "off by default, and in a systemd service of Type=notify: weir stays in the foreground"},
		{name: "env", contexts: InMain, args: args1, repeatable: true, set: setEnv},
		{name: "error_log", contexts: InMain | inHTTPAll, args: argsMore1, repeatable: true, set: setErrorLog},
		{name: "events", contexts: InMain, args: args0 | argsBlock, set: func(s *scope, d *Directive) error {
			s.child(d, InEvents).walk(d.Block)
			return nil
		}},
		{name: "http", contexts: InMain, args: args0 | argsBlock, set: setHTTP},
	}
}

func setUser(s *scope, d *Directive) error {
	s.main.User, s.main.Group, s.main.UserPos = d.Args[0], d.Args[0], d.Pos
	if len(d.Args) == 2 {
		s.main.Group = d.Args[1]
	}
	return nil
}

func setWorkers(s *scope, d *Directive) error {
	if d.Args[0] == "auto" {
		s.main.WorkerProcesses = AutoProcesses
		return nil
	}
	n, ok := parseNumber(d.Args[0])
	if !ok || n == 0 {
		return directiveError(d, "invalid value")
	}
	s.main.WorkerProcesses = n
	return nil
}

func setNofile(s *scope, d *Directive) error {
	n, ok := parseNumber(d.Args[0])
	if !ok {
		return directiveError(d, "invalid number")
	}
	s.main.WorkerRlimitNofile = int64(n)
	return nil
}

func setEnv(s *scope, d *Directive) error {
	e := Env{Name: d.Args[0]}
	for i := range e.Name {
		if e.Name[i] == '=' {
			e.Name, e.Value, e.Set = e.Name[:i], e.Name[i+1:], true
			break
		}
	}
	s.main.Env = append(s.main.Env, e)
	return nil
}

// setHTTP walks the http block. It starts from nginx's defaults, except for the error logs, which it inherits from the
// main context.
func setHTTP(s *scope, d *Directive) error {
	h := &HTTP{Pos: d.Pos, Settings: defaultSettings(s.opts), ServerSettings: defaultServerSettings()}
	h.LogFormats = []*LogFormat{combinedFormat()}
	declare(s.builder, h, "log_format", "combined", h.LogFormats[0])
	c := s.child(d, InHTTP)
	c.http, c.settings, c.serverSettings = h, &h.Settings, &h.ServerSettings
	s.deferred = append(s.deferred, func() error {
		h.ErrorLogs = s.main.ErrorLogs
		s.cfg.HTTP = h
		c.walk(d.Block)
		return nil
	})
	return nil
}
