package node

import (
	"fmt"
	"math"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/errno"
)

// setProcessors applies worker_processes. With auto, the default, GOMAXPROCS in the environment decides, or else the
// runtime: the CPUs of the machine, or the share that the control group allows, kept up to date.
func setProcessors(n int) {
	if n <= 0 {
		n, _ = strconv.Atoi(os.Getenv("GOMAXPROCS")) // SetDefaultGOMAXPROCS ignores it; the runtime ignores invalid values too
	}
	if n <= 0 {
		runtime.SetDefaultGOMAXPROCS()
		return
	}
	if n != runtime.GOMAXPROCS(0) {
		runtime.GOMAXPROCS(n)
	}
}

// addProcessor makes room for work that takes long, until setProcessors. A runtime whose processors are all at work looks
// every 10 ms for requests that have come; with one more the system lets both run.
func addProcessor() { runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1) }

// fileLimit is what worker_rlimit_nofile comes to in one process: as many descriptors as all workers of nginx have together,
// or as many as Linux lets one process have. 0: the limit is left alone.
func fileLimit(m *config.Main) int64 {
	each, workers, most := m.WorkerRlimitNofile, int64(m.Workers()), int64(math.MaxInt64)
	if text, err := os.ReadFile("/proc/sys/fs/nr_open"); err == nil {
		_, _ = fmt.Sscan(string(text), &most) // it is a number
	}
	if each > most/workers {
		return max(each, most)
	}
	return each * workers
}

// setFileLimit sets the limit of file descriptors; where the system refuses that, to as many as it allows. Without it the
// limit is what the runtime made of it at start: as high as the system allows.
// The hard limit is never lowered, so that a later reload may raise it again.
func setFileLimit(n int64) (limit int64, err error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return 0, fmt.Errorf("getrlimit(RLIMIT_NOFILE) failed (%w)", errno.Of(err))
	}
	hard := files.Max
	files.Cur, files.Max = uint64(n), max(hard, uint64(n))
	if err = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		err = fmt.Errorf("setrlimit(RLIMIT_NOFILE, %d) failed (%w)", n, errno.Of(err))
		files.Cur, files.Max = hard, hard
		_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) // which everybody may
	}
	return int64(files.Cur), err
}

// raiseFileLimit lets another process set a limit up to n.
func raiseFileLimit(pid int, n int64) error {
	var limit syscall.Rlimit
	prlimit := func(set, get *syscall.Rlimit) error {
		_, _, no := syscall.RawSyscall6(syscall.SYS_PRLIMIT64, uintptr(pid), syscall.RLIMIT_NOFILE,
			uintptr(unsafe.Pointer(set)), uintptr(unsafe.Pointer(get)), 0, 0)
		if no != 0 {
			return no
		}
		return nil
	}
	if err := prlimit(nil, &limit); err != nil {
		return err
	}
	limit.Max = max(limit.Max, uint64(n))
	return prlimit(&limit, nil)
}

// keptVariables are those of the environment that stay without an env
// directive: nginx's own, the runtime's, which reads some of them again, and the one that says to each process of weir where
// the configuration is.
func keptVariables() []string {
	return []string{"TZ", "GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK", "WEIR_CONF"}
}

// environment gives the environment that the env directives leave, as
// "NAME=value". Later directives win.
func environment(list []config.Env, lookup func(string) (string, bool)) []string {
	values := map[string]string{}
	order := keptVariables()
	for _, name := range order {
		if v, ok := lookup(name); ok {
			values[name] = v
		}
	}
	for _, e := range list {
		order = append(order, e.Name)
		if e.Set {
			values[e.Name] = e.Value
		} else if v, ok := lookup(e.Name); ok {
			values[e.Name] = v
		}
	}
	var env []string
	for _, name := range order {
		if v, ok := values[name]; ok {
			env = append(env, name+"="+v)
			delete(values, name)
		}
	}
	return env
}

// setEnvironment applies the env directives. A time zone among them counts from
// here on; the runtime may have looked at TZ before.
func setEnvironment(list []config.Env) error {
	env := environment(list, os.LookupEnv)
	zone := os.Getenv("TZ")
	os.Clearenv()
	for _, pair := range env {
		name, value, _ := strings.Cut(pair, "=")
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("env %s: %w", name, err)
		}
	}
	if tz := os.Getenv("TZ"); tz != zone {
		location, err := time.LoadLocation(strings.TrimPrefix(tz, ":"))
		if err != nil {
			return fmt.Errorf("env TZ: %w", err)
		}
		time.Local = location
	}
	return nil
}
