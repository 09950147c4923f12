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
	"github.com/weir-lb/weir/internal/errno"
)

// setProcessors applies worker_processes. With auto, the default, the GOMAXPROCS variable decides, or else the runtime,
// which tracks the CPU count and the cgroup quota.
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

// addProcessor raises GOMAXPROCS by one for long-running work, until setProcessors. When all processors are busy, the
// runtime polls the network only every 10 ms; with a spare one, the OS schedules both.
func addProcessor() { runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1) }

// fileLimit converts worker_rlimit_nofile to a limit for one process: the sum over all nginx workers, capped at Linux's
// per-process maximum. 0 leaves the limit unchanged.
func fileLimit(m *config.Main) int64 {
	perWorker, workers, limit := m.WorkerRlimitNofile, int64(m.Workers()), int64(math.MaxInt64)
	if text, err := os.ReadFile("/proc/sys/fs/nr_open"); err == nil {
		_, _ = fmt.Sscan(string(text), &limit) // always a number
	}
	if perWorker > limit/workers {
		return max(perWorker, limit)
	}
	return perWorker * workers
}

// setFileLimit sets the descriptor limit to n, or to the hard limit if that is denied. By default the Go runtime has
// already raised it to the hard limit. The hard limit is never lowered, so that a later reload can raise the limit
// again.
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
		_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) // needs no privileges
	}
	return int64(files.Cur), err
}

// raiseFileLimit raises another process's hard descriptor limit to n.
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

// preservedEnvVars returns the variables that are kept without an env directive: nginx's own, the Go runtime's, some of
// which it rereads, and the configuration path for weir's subprocesses.
func preservedEnvVars() []string {
	return []string{"TZ", "GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK", "WEIR_CONF"}
}

// environment returns the environment that results from the env directives, as "NAME=value". Later directives win.
func environment(list []config.Env, lookup func(string) (string, bool)) []string {
	values := map[string]string{}
	order := preservedEnvVars()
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

// setEnvironment applies the env directives. It applies TZ explicitly, because the runtime may have read it already.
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
