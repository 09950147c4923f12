package network

import (
	"bytes"
	_ "embed" // for boot
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/testing/program"
)

// Machine is a container-like Host on which tests install packages and run services. It sees the real machine's files
// through an in-memory overlay, and has its own processes, hostname and systemd.
type Machine struct {
	*Host
	disk   *os.File // mount namespace; keeps the files while powered off
	cgroup string   // directory of the cgroup that holds its processes
	init   *exec.Cmd
	off    chan struct{} // closed when init has exited
	output bytes.Buffer  // init's output; read only after it has exited
}

//go:embed boot.sh
var boot string

// bootTimeout is how long a machine may take to boot on a busy computer.
const bootTimeout = time.Minute

// Machine adds a machine and boots it. The directory shared is mounted read-only at /weir.
func (n *Network) Machine(name, addr, shared string) *Machine {
	n.t.Helper()
	return n.MachineFrom("/", name, addr, shared)
}

// MachineFrom is like Machine, but the machine sees the system in the directory base instead of the real machine's files.
func (n *Network) MachineFrom(base, name, addr, shared string) *Machine {
	n.t.Helper()
	program.Require(n.t, "systemctl")
	m := &Machine{Host: n.Host(name, addr)}
	var err error
	onDisposableThread(func() { err = m.mount(base, shared) })
	program.SkipIfDenied(n.t, "mount file systems", err)
	n.t.Cleanup(m.remove)
	m.PowerOn()
	return m
}

// mount creates the machine's file system and cgroup in a new mount namespace.
func (m *Machine) mount(base, shared string) error {
	shared, err := filepath.Abs(shared)
	if err != nil {
		return err
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	from, err := os.Open(shared) // open it before a mount can hide it
	if err != nil {
		return err
	}
	defer from.Close()
	const root = "/mnt/root"
	for _, step := range []func() error{
		func() error { return unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") },
		func() error { return unix.Mount("tmpfs", "/mnt", "tmpfs", 0, "mode=755") },
		func() error {
			return errors.Join(os.Mkdir("/mnt/upper", 0o755), os.Mkdir("/mnt/work", 0o755), os.Mkdir(root, 0o755), os.Mkdir("/mnt/groups", 0o755))
		},
		func() error {
			return unix.Mount("overlay", root, "overlay", 0, "lowerdir="+base+",upperdir=/mnt/upper,workdir=/mnt/work")
		},
		func() error { return os.MkdirAll(root+"/weir", 0o755) },
		func() error {
			return unix.Mount(fmt.Sprint("/proc/self/fd/", from.Fd()), root+"/weir", "", unix.MS_BIND, "")
		},
		func() error { return unix.Mount("", root+"/weir", "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "") },
		func() error { return unix.Mount("cgroup2", "/mnt/groups", "cgroup2", 0, "") },
		func() error { return m.resetRoot(root) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	m.cgroup, err = os.MkdirTemp("/mnt/groups", fmt.Sprintf("weir-test-%d-", os.Getpid()))
	if err != nil {
		return err
	}
	m.disk, err = os.Open("/proc/thread-self/ns/mnt")
	return err
}

// resetRoot makes root look like a freshly installed system.
func (m *Machine) resetRoot(root string) error {
	enabled, err := filepath.Glob(root + "/etc/systemd/system/*.wants")
	for _, dir := range enabled {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	for name, text := range map[string]string{
		"fstab":       "",
		"hostname":    m.Name + "\n",
		"hosts":       "127.0.0.1 localhost\n127.0.1.1 " + m.Name + "\n",
		"machine-id":  fmt.Sprintf("%032x\n", time.Now().UnixNano()),
		"resolv.conf": "",
	} {
		path := filepath.Join(root, "etc", name)
		os.Remove(path) // may be a symlink
		err = errors.Join(err, os.WriteFile(path, []byte(text), 0o644))
	}
	units := root + "/etc/systemd/system/"
	for unit, link := range map[string]string{
		"default.target":               "/lib/systemd/system/multi-user.target",
		"modprobe@.service":            "/dev/null", // the kernel and its modules belong to the real machine
		"systemd-modules-load.service": "/dev/null",
		"sys-kernel-debug.mount":       "/dev/null",
		"sys-kernel-tracing.mount":     "/dev/null",
		"dev-hugepages.mount":          "/dev/null",
	} {
		os.Remove(units + unit)
		err = errors.Join(err, os.Symlink(link, units+unit))
	}
	return err
}

// PowerOn boots a machine that is off and returns once its services are running.
func (m *Machine) PowerOn() {
	m.t.Helper()
	m.off = make(chan struct{})
	started := make(chan error)
	go onDisposableThread(func() { // the machine is killed when this thread exits
		defer close(m.off)
		err := errors.Join(unix.Setns(int(m.file.Fd()), unix.CLONE_NEWNET), unix.Unshare(unix.CLONE_FS), unix.Setns(int(m.disk.Fd()), unix.CLONE_NEWNS))
		var group *os.File
		if err == nil {
			group, err = os.Open(m.cgroup)
		}
		if err == nil {
			defer group.Close()
			m.init = exec.Command("/bin/sh", "-c", boot, "boot", m.Name)
			m.init.Env = rootEnv()
			m.init.Dir = "/"
			m.init.Stdout = &m.output
			m.init.Stderr = &m.output
			m.init.SysProcAttr = &syscall.SysProcAttr{
				Chroot:     "/mnt/root",
				Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC,
				Pdeathsig:  syscall.SIGKILL, UseCgroupFD: true, CgroupFD: int(group.Fd()), Setsid: true,
			}
			err = m.init.Start()
		}
		started <- err
		if err == nil {
			m.init.Wait() //nolint:errcheck // it is killed
		}
	})
	program.SkipIfDenied(m.t, "start a machine", <-started)
	m.retryUntilSuccess("systemctl is-system-running --wait | grep -q 'running\\|degraded'")
}

// retryUntilSuccess runs script repeatedly until it succeeds.
func (m *Machine) retryUntilSuccess(script string) {
	m.t.Helper()
	deadline := time.After(bootTimeout)
	for {
		out, err := m.Shell(script).CombinedOutput()
		if err == nil {
			return
		}
		select {
		case <-m.off:
			m.t.Fatalf("%s has ended: %s", m.Name, &m.output)
		case <-deadline:
			m.t.Fatalf("%s: %s: %v: %s", m.Name, script, err, out)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// IsOn reports whether the machine is running.
func (m *Machine) IsOn() bool {
	select {
	case <-m.off:
		return false
	default:
		return true
	}
}

// PowerOff kills the machine. Its files are preserved.
func (m *Machine) PowerOff() {
	if m.init != nil && m.init.Process != nil {
		m.init.Process.Kill() //nolint:errcheck // it may be off
	}
	<-m.off
}

// Reboot waits for a machine that is already rebooting to shut down, then boots it.
func (m *Machine) Reboot() {
	m.t.Helper()
	select {
	case <-m.off:
		m.PowerOn()
	case <-time.After(2 * bootTimeout): // systemd gives a service one minute to stop
		m.t.Fatalf("%s is still running after the reboot command", m.Name)
	}
}

// remove stops the machine and releases its resources.
func (m *Machine) remove() {
	m.PowerOff()
	onDisposableThread(func() {
		if errors.Join(unix.Unshare(unix.CLONE_FS), unix.Setns(int(m.disk.Fd()), unix.CLONE_NEWNS)) != nil {
			return
		}
		for deadline := time.Now().Add(bootTimeout); time.Now().Before(deadline) && removeCgroup(m.cgroup) != nil; {
			time.Sleep(10 * time.Millisecond) // wait for the kernel to clean up the last process
		}
	})
	m.disk.Close()
}

// removeCgroup removes a cgroup and its children.
func removeCgroup(dir string) error {
	inner, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range inner {
		if entry.IsDir() {
			err = errors.Join(err, removeCgroup(filepath.Join(dir, entry.Name())))
		}
	}
	return errors.Join(err, unix.Rmdir(dir))
}

// rootEnv returns the environment of a root login.
func rootEnv() []string {
	return []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "USER=root", "LANG=C.UTF-8"}
}

// Command is exec.Command on the machine, as root, in root's home directory.
func (m *Machine) Command(name string, args ...string) *exec.Cmd {
	target := fmt.Sprint(m.init.Process.Pid)
	cmd := exec.Command("nsenter", append([]string{"--target=" + target, "--all", "--root", "--wd=/proc/" + target + "/root/root", "--", name}, args...)...)
	cmd.Env = rootEnv()
	return cmd
}

// Shell returns a command that runs a bash script on the machine.
func (m *Machine) Shell(script string) *exec.Cmd { return m.Command("/bin/bash", "-c", script) }

// Output runs a script and returns its standard output and standard error.
func (m *Machine) Output(script string) (string, error) {
	out, err := m.Shell(script).CombinedOutput()
	return string(out), err
}

// Run runs a script and returns its output. It fails the test if the script fails.
func (m *Machine) Run(script string) string {
	m.t.Helper()
	out, err := m.Output(script)
	if err != nil {
		m.t.Fatalf("%s: %s: %v: %s", m.Name, script, err, out)
	}
	return strings.TrimRight(out, "\n")
}

// Path returns the path at which the test can access a file of a running machine.
func (m *Machine) Path(name string) string {
	return filepath.Join("/proc", fmt.Sprint(m.init.Process.Pid), "root", name)
}
