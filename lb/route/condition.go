package route

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// condition is the compiled condition of an `if`.
type condition struct {
	test    config.Test
	negate  bool
	subject *variable.Template
	value   *variable.Template
	regex   *variable.Regex
}

func compileCondition(t *variable.Table, conf *config.Condition) (condition, error) {
	c := condition{test: conf.Test, negate: conf.Negate}
	var err error
	if c.subject, err = variable.CompileConfig(t, conf.Variable); err != nil {
		return c, err
	}
	if c.value, err = variable.CompileConfig(escapedCaptures{t}, conf.Value); err != nil {
		return c, err
	}
	if conf.Test == config.TestRegex {
		c.regex, err = variable.CompileRegex(t, conf.Regex)
	}
	return c, err
}

func (c *condition) eval(r *request.Request) bool { return c.evalTest(r) != c.negate }

func (c *condition) evalTest(r *request.Request) bool {
	switch c.test {
	case config.TestTrue:
		return variable.IsTrue(c.subject.Value(r))
	case config.TestEqual:
		return bytes.Equal(c.subject.Value(r), c.value.Value(r))
	case config.TestRegex:
		return matchOrClearCaptures(c.regex, r, c.subject.Value(r))
	}
	return c.evalFileTest(r)
}

// matchOrClearCaptures matches in the rewrite phase, where a failed match clears earlier captures. A failed location or
// map match does not.
func matchOrClearCaptures(x *variable.Regex, r *request.Request, subject []byte) bool {
	if x.Match(r, subject) {
		return true
	}
	r.SetCaptures(nil, nil)
	return false
}

// evalFileTest evaluates -f, -d, -e or -x. A file that cannot be statted counts as missing.
func (c *condition) evalFileTest(r *request.Request) bool {
	name, err := c.value.Path(r)
	if err != nil {
		r.Logf(errorlog.Error, "%v", err)
		return false
	}
	info, err := stat(r, name)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, syscall.ENAMETOOLONG) {
			r.Logf(errorlog.Crit, "%v", err)
		}
		return false
	}
	switch c.test {
	case config.TestFile:
		return info.Mode().IsRegular()
	case config.TestDir:
		return info.IsDir()
	case config.TestExec:
		return info.Mode()&0o100 != 0
	}
	return true
}

// FileStatter is implemented by a request.Location that applies `disable_symlinks`.
type FileStatter interface {
	Stat(r *request.Request, name []byte) (fs.FileInfo, error)
}

func stat(r *request.Request, name []byte) (fs.FileInfo, error) {
	if loc, ok := r.Location.(FileStatter); ok {
		return loc.Stat(r, name)
	}
	return os.Stat(string(name))
}
