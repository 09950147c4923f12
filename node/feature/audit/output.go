package audit

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
)

// CheckOutputs returns an error for an audit_log of cfg whose directory does not exist, unless active, which may be nil, has it too.
// It opens nothing, because that could hang.
func CheckOutputs(cfg, active *config.Config) error {
	for _, log := range cfg.AuditLogs {
		isSame := func(other config.AuditLog) bool { return other.Path == log.Path }
		if log.Path == "" || (active != nil && slices.ContainsFunc(active.AuditLogs, isSame)) {
			continue
		}
		if _, err := os.Stat(filepath.Dir(log.Path)); os.IsNotExist(err) {
			return log.Pos.Errorf(`open() "%s" failed (%s)`, log.Path, errno.Text(err))
		}
	}
	return nil
}

// destination identifies the target of an audit_log directive.
type destination struct {
	path   string
	syslog config.Syslog // if path is empty
}

// String returns the file name or the syslog server.
func (d destination) String() string { return cmp.Or(d.path, "syslog:server="+d.syslog.Server) }

// output writes lines to one destination. Only its goroutine opens, writes and closes it.
type output struct {
	destination
	queue        *queue[[]byte]
	stop         context.CancelFunc
	shouldReopen atomic.Bool

	log     *errorlog.Logger
	set     *errorlog.OutputSet // its own, because a hung file blocks its whole set
	writer  io.WriteCloser      // nil until it is open
	offset  int                 // how much of the first line is written
	limiter errorlog.WriteErrorLimiter
}

// outputs holds the outputs of the active configuration. It is safe for concurrent use.
type outputs struct {
	mu   sync.Mutex
	list []*output // replaced, not modified
}

func (o *outputs) current() []*output {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.list
}

func (o *outputs) write(r *record) {
	for _, out := range o.current() {
		out.queue.add(jsonLine(r.view(admin.RoleLocal)))
	}
}

// await waits briefly until the lines so far are written.
func (o *outputs) await() {
	ctx, cancel := context.WithTimeout(context.Background(), shortWait)
	defer cancel()
	for _, out := range o.current() {
		out.queue.await(ctx)
	}
}

// ConfigChanged implements admin.ConfigListener. It starts and stops the outputs that differ.
func (s *Service) ConfigChanged(cfg *config.Config) { s.setOutputs(cfg.AuditLogs) }

func (s *Service) setOutputs(logs []config.AuditLog) {
	s.outputs.mu.Lock()
	defer s.outputs.mu.Unlock()
	var next []*output
	for _, log := range logs {
		d := destination{path: log.Path, syslog: *cmp.Or(log.Syslog, &config.Syslog{})}
		isSame := func(out *output) bool { return out.destination == d }
		if slices.ContainsFunc(next, isSame) {
			continue
		}
		if i := slices.IndexFunc(s.outputs.list, isSame); i >= 0 {
			next = append(next, s.outputs.list[i])
		} else {
			next = append(next, s.startOutput(d))
		}
	}
	for _, out := range s.outputs.list {
		if !slices.Contains(next, out) {
			out.stop()
		}
	}
	s.outputs.list = next
}

func (s *Service) startOutput(d destination) *output {
	ctx, cancel := context.WithCancel(context.Background())
	out := &output{
		destination: d,
		queue:       newQueue[[]byte](),
		stop:        cancel,
		log:         s.opts.Log,
		set:         errorlog.NewOutputSet(errorlog.Options{Open: s.opts.OpenLog}),
	}
	go s.opts.Tasks.Loop(ctx.Done(), "audit_log", func() {
		out.queue.run(ctx, out.write)
		if out.writer != nil {
			_ = out.writer.Close() // a failed write was already reported
		}
	})
	return out
}

// ReopenLogs makes each audit_log file be opened again before its next line. It does not wait for that.
func (s *Service) ReopenLogs() {
	for _, out := range s.outputs.current() {
		out.shouldReopen.Store(true)
		out.queue.notify()
	}
}

func (out *output) write(lines [][]byte, dropped int) (written int, err error) {
	err = out.open()
	for err == nil && written < len(lines) {
		var n int
		n, err = out.writer.Write(lines[written][out.offset:])
		out.offset += n
		if err == nil {
			out.offset = 0
			written++
		}
	}
	switch {
	case err != nil && out.limiter.Allow():
		out.log.Logf(errorlog.Alert, 0, "%v while writing the audit log", err)
	case err == nil && dropped > 0:
		out.log.Logf(errorlog.Alert, 0, `%d entries are missing from the audit log %q; "weir audit" may still have them`, dropped, out)
	}
	return written, err
}

// open opens the destination, or reopens it if that was requested.
func (out *output) open() error {
	if out.shouldReopen.Swap(false) && out.writer != nil {
		if err := out.set.Reopen(); err != nil {
			out.shouldReopen.Store(true)
			return err
		}
		out.offset = 0
	}
	if out.writer != nil {
		return nil
	}
	if out.path != "" {
		file, err := out.set.OpenFile(out.path)
		if err == nil {
			out.writer = file
		}
		return err
	}
	conf := &out.syslog
	severity, err := errorlog.ParseLevel(cmp.Or(conf.Severity, "info"))
	if err != nil {
		return fmt.Errorf("syslog: %w", err)
	}
	options := errorlog.SyslogOptions{Server: conf.Server, Facility: conf.Facility, Severity: severity, Tag: conf.Tag, NoHost: conf.NoHost}
	syslog, err := out.set.OpenSyslog(options)
	if err == nil {
		out.writer = syslog
	}
	return err
}
