package node

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/control"
)

// testConfig tests the configuration with the new binary, using the privileges that it would start with.
func (n *Node) testConfig(binaryPath string) error {
	if n.privsep != nil {
		_, err := n.privsep.runBinary(opTestConfig, binaryPath)
		return err
	}
	return runConfigTest(n.opts.UpgradeCommand, binaryPath)
}

// runConfigTest runs a binary with this process's arguments plus -t. The error contains its output.
func runConfigTest(command func(binaryPath string) (*exec.Cmd, error), binaryPath string) error {
	cmd, err := newProcessCommand(command, binaryPath)
	if err != nil {
		return err
	}
	var output bytes.Buffer
	cmd.Args = append(cmd.Args, "-t", "-q")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = nil, &output, nil
	if err := cmd.Start(); err != nil {
		return err
	}
	timeout := time.AfterFunc(control.DefaultUpgradeTimeout, func() { _ = cmd.Process.Kill() }) // it may have just exited
	err = cmd.Wait()
	switch text := strings.TrimSpace(strings.ReplaceAll("\n"+output.String(), "\nweir: ", "\n")); {
	case !timeout.Stop():
		return fmt.Errorf("the configuration test did not finish within %s", control.DefaultUpgradeTimeout)
	case err != nil && text != "":
		return errors.New(strings.ReplaceAll(text, "\n", "; "))
	}
	return err
}
