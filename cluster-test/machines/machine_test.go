package machines

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

// timeout limits a boot, a command or a wait. It allows for emulation on a busy computer.
const timeout = 5 * time.Minute

// A machine is a virtual machine under QEMU. Commands reach it by SSH over a serial port, whatever the state of its network.
type machine struct {
	t    *testing.T
	name string
	disk string // a qcow2 file
	log  string // the output of QEMU and of the console

	epoch time.Time // when the machine's clock showed the real time

	network *network.Network
	macs    []string // of eth0, eth1 and so on, which are all connected to network

	qemu    *process.Process
	monitor net.Conn
	ssh     *ssh.Client
}

// newMachine returns a machine that is off and has no network interface. Its disk starts as a copy of base.
func newMachine(t *testing.T, name, base string) *machine {
	t.Helper()
	dir := t.TempDir()
	m := &machine{t: t, name: name, epoch: time.Now(), disk: filepath.Join(dir, "disk.qcow2"), log: filepath.Join(dir, "console")}
	create := exec.Command(program.Require(t, "qemu-img"), "create", "-f", "qcow2", "-F", "qcow2", "-b", base, m.disk)
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("qemu-img: %v: %s", err, out)
	}
	t.Cleanup(func() { powerOff(m) })
	return m
}

// powerOn boots machines side by side, and returns once systemd has started their services.
func powerOn(machines ...*machine) {
	t := machines[0].t
	t.Helper()
	results := make(chan error, len(machines))
	for _, m := range machines {
		serial := m.startQEMU()
		go func() { results <- m.logIn(serial) }()
	}
	var err error
	for range machines {
		err = errors.Join(err, <-results)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// powerOff kills machines at the same moment. What their kernels have not written to disk is lost.
func powerOff(machines ...*machine) {
	running := slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return !m.IsOn() })
	for _, m := range running {
		m.qemu.Signal(syscall.SIGKILL)
	}
	for _, m := range running {
		m.awaitOff()
	}
}

// startQEMU starts the machine and returns the serial port of its SSH server.
func (m *machine) startQEMU() net.Conn {
	m.t.Helper()
	serial, serialFile := socketPair(m.t)
	monitor, monitorFile := socketPair(m.t)
	files := []*os.File{serialFile, monitorFile}
	// With -no-reboot, QEMU exits at a reboot. cache=unsafe spares the real disk: it only has to outlast QEMU.
	args := strings.Fields(`-nodefaults -display none -no-reboot -m 768 -serial stdio -device virtio-rng-pci -device virtio-serial-pci
		-chardev socket,id=ssh,fd=3 -device virtserialport,chardev=ssh,name=ssh -chardev socket,id=monitor,fd=4 -mon monitor`)
	env := m.slowClockEnv()
	cmdline := "root=/dev/vda rw console=ttyS0 quiet panic=-1 net.ifnames=0 mitigations=off cryptomgr.notests no_timer_check"
	cmdline += fmt.Sprintf(" systemd.hostname=%s systemd.default_timeout_start_sec=%v", m.name, timeout.Seconds())
	if m.qemu == nil { // the network is configured only after the first boot
		cmdline += " systemd.mask=systemd-networkd-wait-online.service"
	}
	args = append(args,
		"-accel", "tcg", // in some virtual machines, /dev/kvm opens and runs no guest
		"-drive", "if=virtio,format=qcow2,cache=unsafe,file="+m.disk,
		"-kernel", imageFile(m.t, "vmlinuz"),
		"-initrd", imageFile(m.t, "initrd.img"),
		"-append", cmdline)
	for i, mac := range m.macs {
		args = append(args,
			"-netdev", fmt.Sprintf("tap,id=tap%d,fd=%d", i, 3+len(files)),
			"-device", fmt.Sprintf("virtio-net-pci,id=eth%d,netdev=tap%[1]d,mac=%s,romfile=", i, mac))
		files = append(files, m.network.Tap())
	}
	qemu, err := process.Start(process.Options{
		Name:    m.name,
		Program: program.Require(m.t, "qemu-system-x86_64"),
		Args:    args,
		Env:     env,
		LogFile: m.log,
		Command: func(name string, args ...string) *exec.Cmd {
			cmd := exec.Command(name, args...)
			cmd.ExtraFiles = files
			return cmd
		},
	})
	for _, file := range files {
		file.Close()
	}
	if err != nil {
		m.t.Fatal(err)
	}
	go func() {
		<-qemu.Done()
		serial.Close()
		monitor.Close()
	}()
	m.qemu = qemu
	m.monitor = monitor
	m.ssh = nil
	return serial
}

// slowdown is the factor by which the clocks of emulated machines run slow. In real time, their handshakes and heartbeats would outlast
// weir's timeouts, and the cluster would keep losing its leader.
const slowdown = 4

// slowClockEnv returns the environment with which QEMU's clock runs slow.
func (m *machine) slowClockEnv() []string {
	m.t.Helper()
	program.Require(m.t, "faketime") // its package has the library
	now := m.epoch.Add(time.Since(m.epoch) / slowdown)
	return []string{
		"LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1",
		fmt.Sprintf("FAKETIME=@%s x%v", now.UTC().Format(time.DateTime), 1.0/slowdown),
		"TZ=UTC",
	}
}

// socketPair returns the two ends of a connection: one for the test, and one for a child process.
func socketPair(t *testing.T) (net.Conn, *os.File) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	file := os.NewFile(uintptr(fds[0]), "socket")
	defer file.Close()
	conn, err := net.FileConn(file)
	if err != nil {
		t.Fatal(err)
	}
	return conn, os.NewFile(uintptr(fds[1]), "socket")
}

// logIn waits for the SSH server, which starts after all other services.
func (m *machine) logIn(serial net.Conn) error {
	deadline := time.AfterFunc(timeout, func() { serial.Close() })
	defer deadline.Stop()
	config := &ssh.ClientConfig{
		User:              "root",
		HostKeyAlgorithms: []string{ssh.KeyAlgoED25519},
		HostKeyCallback:   ssh.InsecureIgnoreHostKey(), // only this QEMU has the other end
	}
	conn, channels, requests, err := ssh.NewClientConn(serial, m.name, config)
	if err != nil {
		return fmt.Errorf("%s has not booted: %w%s", m.name, err, process.LastLines(m.log, 30))
	}
	m.ssh = ssh.NewClient(conn, channels, requests)
	return nil
}

// IsOn reports whether QEMU is running.
func (m *machine) IsOn() bool {
	if m.qemu == nil {
		return false
	}
	select {
	case <-m.qemu.Done():
		return false
	default:
		return true
	}
}

// awaitOff waits for a machine that is shutting down or rebooting. It stays off.
func (m *machine) awaitOff() {
	m.t.Helper()
	select {
	case <-m.qemu.Done():
	case <-time.After(timeout):
		m.t.Fatalf("%s has not shut down%s", m.name, process.LastLines(m.log, 30))
	}
}

// Reboot waits for a machine that is already rebooting to shut down, then boots it.
func (m *machine) Reboot() {
	m.t.Helper()
	m.awaitOff()
	powerOn(m)
}

// shutDown stops the machine's services and its kernel with the command "reboot" or "poweroff". Either way, the machine stays off.
func (m *machine) shutDown(command string) {
	m.t.Helper()
	_, _ = m.Output(command) // the SSH server may stop before it responds
	m.awaitOff()
}

// unplug takes the carrier from an interface, such as eth0.
func (m *machine) unplug(device string) {
	m.t.Helper()
	if _, err := fmt.Fprintf(m.monitor, "set_link %s off\n", device); err != nil {
		m.t.Fatal(err)
	}
}

// Output runs a bash script as root, and returns its standard output and standard error.
func (m *machine) Output(script string) (string, error) { return m.outputWithStdin(script, nil) }

func (m *machine) outputWithStdin(script string, stdin io.Reader) (string, error) {
	if m.ssh == nil {
		return "", fmt.Errorf("%s has not booted", m.name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	client := m.ssh
	stop := context.AfterFunc(ctx, func() { client.Close() }) // a hung machine would not confirm the end of a session
	defer stop()
	session, err := client.NewSession()
	if err != nil {
		return "", err
	}
	defer session.Close()
	session.Stdin = stdin
	out, err := session.CombinedOutput(script)
	if ctx.Err() != nil {
		err = fmt.Errorf("no result after %v", timeout)
	}
	return string(out), err
}

// run runs a script and returns its output. It fails the test if a command fails.
func (m *machine) run(script string) string {
	m.t.Helper()
	out, err := m.Output("set -e\n" + script)
	if err != nil {
		m.t.Fatalf("%s: %s: %v: %s", m.name, script, err, out)
	}
	return strings.TrimSpace(out)
}

// start runs a script in the background. wait waits for its end, and fails the test if a command has failed.
func (m *machine) start(script string) (wait func()) {
	var out string
	var err error
	var running sync.WaitGroup
	running.Go(func() { out, err = m.Output("set -e\n" + script) })
	return func() {
		m.t.Helper()
		running.Wait()
		if err != nil {
			m.t.Fatalf("%s: %s: %v: %s", m.name, script, err, out)
		}
	}
}

// writeFile creates or replaces a file of the machine.
func (m *machine) writeFile(name string, content io.Reader) {
	m.t.Helper()
	if out, err := m.outputWithStdin("cat >"+name, content); err != nil {
		m.t.Fatalf("%s: writing %s: %v: %s", m.name, name, err, out)
	}
}
