//go:build linux && amd64 && !race

package requestcost

import (
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// A tracer single-steps all threads of a Go program, with its clocks stopped, and counts what its goroutines execute.
type tracer struct {
	pid     int
	symbols *gosym.Table
	clocks  clocks // the time that the program reads
	threads map[int]*thread

	idle   chan struct{} // signaled when running drops to 0
	exited chan struct{} // closed when tracing has ended, after err is set
	err    error

	mu      sync.Mutex
	running int // threads that are executing a goroutine
	cost    cost
}

// thread is the state of a thread at its previous stop.
type thread struct {
	pc          uint64
	function    string
	inGoroutine bool // false in the scheduler
}

// clocks holds the values of CLOCK_REALTIME and CLOCK_MONOTONIC, by their IDs.
type clocks [2]unix.Timespec

func readClocks(t *testing.T) (c clocks) {
	for id := range c {
		if err := unix.ClockGettime(int32(id), &c[id]); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// startTracer traces a child process until the test ends, and then kills it. Nothing else may wait for the process.
func startTracer(t *testing.T, p *os.Process, symbols *gosym.Table, now clocks) *tracer {
	if err := harness.WaitFor(t.Context(), func() error { return stopIfIdle(p.Pid) }); err != nil {
		t.Fatal(err)
	}
	tr := &tracer{
		clocks:  now,
		pid:     p.Pid,
		symbols: symbols,
		threads: map[int]*thread{},
		idle:    make(chan struct{}, 1),
		exited:  make(chan struct{}),
		cost:    newCost(),
	}
	attached := make(chan error)
	go func() {
		defer close(tr.exited)
		runtime.LockOSThread() // ptrace ties the process to one thread; it ends with this goroutine
		err := tr.attach()
		attached <- err
		if err == nil {
			tr.err = tr.run()
		}
	}()
	t.Cleanup(func() {
		_ = p.Kill() // fails only if it has exited
		<-tr.exited
	})
	if err := <-attached; err != nil {
		t.Fatalf("attach to weir with ptrace: %v", err)
	}
	return tr
}

// take waits until no goroutine is running, and returns the cost since the previous call.
func (tr *tracer) take(t *testing.T) cost {
	t.Helper()
	timeout := time.After(harness.Timeout)
	for {
		if c, ok := tr.takeIfIdle(); ok {
			return c
		}
		select {
		case <-tr.idle:
		case <-tr.exited:
			t.Fatalf("tracing has ended: %v", tr.err)
		case <-timeout:
			t.Fatal("a goroutine of weir keeps running after the response")
		}
	}
}

func (tr *tracer) takeIfIdle() (cost, bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.running > 0 {
		return cost{}, false
	}
	c := tr.cost
	tr.cost = newCost()
	return c, true
}

// stopIfIdle stops a process whose only scheduler is waiting for the network. Stepping through the rest of a background job, such as a
// garbage collection, would take minutes.
func stopIfIdle(pid int) error {
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		return err
	}
	if _, err := unix.Wait4(pid, nil, unix.WUNTRACED, nil); err != nil {
		return err
	}
	var calls []int
	for _, tid := range threadIDs(pid) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/syscall", pid, tid))
		if err != nil {
			return err
		}
		call := notInSystemCall
		_, _ = fmt.Sscan(string(text), &call) // fails for "running"
		calls = append(calls, call)
	}
	if slices.Contains(calls, unix.SYS_EPOLL_PWAIT) && !slices.Contains(calls, notInSystemCall) {
		return nil
	}
	return errors.Join(fmt.Errorf("weir is not idle: its threads are in the system calls %v", calls), unix.Kill(pid, unix.SIGCONT))
}

// notInSystemCall is the number that the kernel reports instead of that of a system call.
const notInSystemCall = -1

func threadIDs(pid int) (ids []int) {
	tasks, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // a process that has exited has none
	for _, task := range tasks {
		tid, _ := strconv.Atoi(task.Name()) // the directory holds numbers only
		ids = append(ids, tid)
	}
	return ids
}

// attach takes control of all threads of the stopped process.
func (tr *tracer) attach() error {
	// Each step switches to the tracer and back, which is several times faster on one CPU.
	cpu, err := oneAllowedCPU()
	if err != nil {
		return err
	}
	for _, tid := range threadIDs(tr.pid) {
		if err := errors.Join(unix.SchedSetaffinity(tid, cpu), seize(tid)); err != nil {
			return err
		}
	}
	return errors.Join(unix.SchedSetaffinity(0, cpu), unix.Kill(tr.pid, unix.SIGCONT))
}

// oneAllowedCPU returns a set with one of the CPUs on which this thread may run.
func oneAllowedCPU() (*unix.CPUSet, error) {
	var allowed, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return nil, err
	}
	cpu := 0
	for !allowed.IsSet(cpu) {
		cpu++
	}
	one.Set(cpu)
	return &one, nil
}

// seize traces a thread and the threads that it starts.
func seize(tid int) error {
	const options = unix.PTRACE_O_TRACECLONE | unix.PTRACE_O_EXITKILL
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_SEIZE, uintptr(tid), 0, options, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// run steps the threads until the process exits or gets an unexpected signal.
func (tr *tracer) run() error {
	for {
		var status unix.WaitStatus
		tid, err := unix.Wait4(-1, &status, unix.WALL|unix.WNOTHREAD, nil)
		isPtraceEvent := status>>16 != 0
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return err
		case !status.Stopped() && tid == tr.pid: // the main thread is reported last
			return errors.New("weir has exited")
		case !status.Stopped():
			continue
		case isPtraceEvent || status.StopSignal() == unix.SIGCONT:
		case status.StopSignal() == unix.SIGTRAP:
			err = tr.observe(tid)
		default:
			return fmt.Errorf("weir got the signal %q", status.StopSignal())
		}
		if err == nil {
			err = unix.PtraceSingleStep(tid)
		}
		if err != nil && err != unix.ESRCH { // ESRCH: the process was killed
			return err
		}
	}
}

// observe counts the instruction that a thread is about to execute.
func (tr *tracer) observe(tid int) error {
	var regs unix.PtraceRegs
	if err := unix.PtraceGetRegs(tid, &regs); err != nil {
		return err
	}
	th := tr.threads[tid]
	if th == nil {
		th = &thread{}
		tr.threads[tid] = th
	}
	// Go calls the vDSO, which is outside of the symbol table, from these two functions to read a clock.
	readsClock := (th.function == "runtime.nanotime1" || th.function == "time.now") && tr.symbols.PCToFunc(regs.Rip) == nil
	if readsClock {
		if err := tr.emulateClockGettime(tid, &regs); err != nil {
			return err
		}
	}
	if regs.Rip == th.pc { // an instruction with a REP prefix stops after each repetition
		return nil
	}
	function := "(vDSO)"
	if f := tr.symbols.PCToFunc(regs.Rip); f != nil {
		function = strings.ReplaceAll(f.Name, "github.com/weir-lb/weir/", "")
	}

	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.followScheduler(th, function)
	th.pc = regs.Rip
	th.function = function
	if !th.inGoroutine {
		return nil
	}
	tr.cost.totals[instructions]++
	tr.cost.functions[function]++
	if int64(regs.Orig_rax) != notInSystemCall { // the previous instruction was a system call
		tr.cost.totals[systemCalls]++
	}
	if readsClock {
		tr.cost.totals[clockReads]++
	}
	return nil
}

// followScheduler notes whether a thread that has reached function is executing a goroutine. The Go runtime leaves a goroutine
// through mcall or morestack, and enters one through gogo.
func (tr *tracer) followScheduler(th *thread, function string) {
	leaves := function == "runtime.mcall" || function == "runtime.morestack"
	switch {
	case th.inGoroutine && leaves:
		th.inGoroutine = false
		tr.running--
		select {
		case tr.idle <- struct{}{}:
		default:
		}
	case !th.inGoroutine && function == "gogo":
		th.inGoroutine = true
		tr.running++
		tr.cost.totals[goroutineSwitches]++
	}
}

// emulateClockGettime returns from a call of clock_gettime(clock, *timespec) that is about to start, with the fixed time.
func (tr *tracer) emulateClockGettime(tid int, regs *unix.PtraceRegs) error {
	now, err := binary.Append(nil, binary.NativeEndian, tr.clocks[regs.Rdi])
	if err != nil {
		return err
	}
	if _, err := unix.PtracePokeData(tid, uintptr(regs.Rsi), now); err != nil {
		return err
	}
	var returnAddress [8]byte
	if _, err := unix.PtracePeekData(tid, uintptr(regs.Rsp), returnAddress[:]); err != nil {
		return err
	}
	regs.Rip = binary.NativeEndian.Uint64(returnAddress[:])
	regs.Rsp += 8
	regs.Rax = 0
	return unix.PtraceSetRegs(tid, regs)
}

// readSymbols returns the functions of a Go program.
func readSymbols(program string) (*gosym.Table, error) {
	file, err := elf.Open(program)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	lines, err := file.Section(".gopclntab").Data()
	if err != nil {
		return nil, err
	}
	return gosym.NewTable(nil, gosym.NewLineTable(lines, file.Section(".text").Addr))
}
