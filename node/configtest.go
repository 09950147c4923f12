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

// testConfig tests the configuration with the binary that is to replace this one, and with the privileges that it would start with.
func (n *Node) testConfig(program string) error {
	if n.keeper != nil {
		_, err := n.keeper.runProgram(verbTest, program)
		return err
	}
	return runConfigTest(n.opts.Successor, program)
}

// runConfigTest runs a binary with the arguments of this process and -t. The error has what it printed.
func runConfigTest(command func(program string) (*exec.Cmd, error), program string) error {
	cmd, err := successorCommand(command, program)
	if err != nil {
		return err
	}
	var output bytes.Buffer
	cmd.Args = append(cmd.Args, "-t", "-q")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = nil, &output, nil
	if err := cmd.Start(); err != nil {
		return err
	}
	timeout := time.AfterFunc(control.UpgradeWithin, func() { _ = cmd.Process.Kill() }) // it may have just exited
	err = cmd.Wait()
	switch text := strings.TrimSpace(strings.ReplaceAll("\n"+output.String(), "\nweir: ", "\n")); {
	case !timeout.Stop():
		return fmt.Errorf("the configuration test did not finish within %s", control.UpgradeWithin)
	case err != nil && text != "":
		return errors.New(strings.ReplaceAll(text, "\n", "; "))
	}
	return err
}
