package accesslog

import (
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/variable"
)

// fakeSource is a request that has only variable values.
type fakeSource struct {
	arena  variable.Arena
	budget variable.EvalBudget
	values map[string]string
}

func (s *fakeSource) Arena() *variable.Arena              { return &s.arena }
func (s *fakeSource) CachedVar(int) *variable.CachedValue { return nil }
func (s *fakeSource) EvalBudget() *variable.EvalBudget    { return &s.budget }
func (s *fakeSource) LogError(errorlog.Level, string)     {}

func newSource(values map[string]string) *fakeSource { return &fakeSource{values: values} }
func lookupValue(s variable.Source, n string) ([]byte, bool) {
	v, ok := s.(*fakeSource).values[n]
	return []byte(v), ok
}

// newTable returns the variables that the tests use.
func newTable() *variable.Table {
	t := variable.NewTable()
	for _, name := range []string{
		"remote_addr", "remote_user", "time_local", "request", "status", "body_bytes_sent", "http_referer",
		"http_user_agent", "a", "b", "host", "loggable",
	} {
		t.Add(variable.Variable{Name: name, Get: func(s variable.Source) ([]byte, bool) { return lookupValue(s, name) }})
	}
	return t
}

func combined() *config.LogFormat {
	return &config.LogFormat{Name: "combined", Format: config.Text{Value: `$remote_addr - $remote_user [$time_local] "$request" ` +
		`$status $body_bytes_sent "$http_referer" "$http_user_agent"`}}
}

// formats returns "combined" and "a", which logs $a.
func formats() []*config.LogFormat {
	return []*config.LogFormat{combined(), {Name: "a", Format: config.Text{Value: "$a"}}}
}

// newSet returns a Set and the lines of its error log.
func newSet(t *testing.T, change func(*Options)) (*LogSet, *[]string) {
	t.Helper()
	errs := new([]string)
	o := Options{
		Outputs: errorlog.NewOutputSet(errorlog.Options{Hostname: "box"}), Variables: newTable(), Formats: formats(),
		ErrorLog: errorlog.NewFuncLogger(errorlog.Debug, func(l errorlog.Level, _ uint64, m string) {
			*errs = append(*errs, l.String()+" "+m)
		}),
	}
	if change != nil {
		change(&o)
	}
	return NewLogSet(o), errs
}

func mustOpen(t *testing.T, s *LogSet, logs ...config.AccessLog) *Log {
	t.Helper()
	l, err := s.Open(logs)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func logTo(path, format string) config.AccessLog {
	return config.AccessLog{Path: config.Text{Value: path}, Format: format}
}
