package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rollout"
)

func secretSubcommands() []subcommand {
	setOptions := []string{"--file", "--now", "--watch", "--skip-impaired", "--force", "--request", "--reason"}
	return []subcommand{
		{"list", "", "List the secrets, without their values", 0, 0, optionsForReadCommands(), listSecrets},
		{"set", "NAME", "Store the value of $secret_NAME from standard input, and roll it out if it is in use", 1, -1, setOptions, setSecret},
		{"remove", "NAME", "Remove a secret that is not in use", 1, 1, []string{"--request", "--reason"}, removeSecret},
	}
}

func listSecrets(ctx context.Context, e *commandInvocation) error {
	list, err := rollout.ListSecretsEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(list, func(w io.Writer) {
		if len(list.Secrets) == 0 {
			fmt.Fprintln(w, "no secrets")
			return
		}
		var t textTable
		t.addRow("SECRET", "UPDATED", "ACTOR", "STATE")
		for _, s := range list.Secrets {
			state := "unused"
			if s.RollingOut {
				state = "rolling out"
			} else if s.InUse {
				state = "in use"
			}
			t.addRow(s.Name, s.Updated.Local().Format(time.DateTime), s.Actor, state)
		}
		t.write(w)
	})
}

func setSecret(ctx context.Context, e *commandInvocation) error {
	if len(e.args) > 1 || strings.Contains(e.args[0], "=") {
		return &usageError{"the value cannot be an argument, where other users and the shell's history would see it; " +
			`run "weir secret set NAME" and type it, pipe it in, or use --file`}
	}
	name, err := rollout.ParseSecretName(e.args[0])
	if err != nil {
		return &usageError{err.Error()}
	}
	watch, err := e.opts.rolloutWatchPeriod()
	if err != nil {
		return err
	}
	request := rollout.SetSecretRequest{WatchMS: new(watch.Milliseconds()), SkipImpaired: e.opts.skipImpaired, Force: e.opts.force}
	request.Value, err = e.program.readSecretValue(name, e.opts.secretFile)
	if err == nil {
		err = request.Validate()
	}
	if err != nil {
		return fmt.Errorf("secret %s was not stored: %w", name, err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandTimeout) // the time at the prompt does not count
	defer cancel()
	result, err := rollout.SetSecretEndpoint.Send(ctx, e.client, admin.Params{"name": name}, request)
	if err != nil {
		return err
	}
	if result.Rollout != nil {
		return followSecretRollout(ctx, e, result)
	}
	return e.printResult(result, func(w io.Writer) {
		if result.Changed {
			fmt.Fprintf(w, "stored secret %s; the shared configuration can use it as $%s%s\n", name, config.StoredSecretPrefix, name)
		} else {
			fmt.Fprintf(w, "no changes: secret %s already has this value\n", name)
		}
	})
}

func followSecretRollout(ctx context.Context, e *commandInvocation, result rollout.SecretResult) error {
	if !e.opts.printsJSON() {
		fmt.Fprintf(e.out, "secret %s is in use, so its new value is rolled out as a version\n", result.Name)
	}
	r := result.Rollout
	if err := awaitRollout(ctx, e, r); err != nil {
		return err
	}
	result.Changed = r.Phase == rollout.Done
	err := reportRollout(e, r, result, false)
	if failure, ok := errors.AsType[*admin.Error](err); ok {
		failure.Text = fmt.Sprintf("secret %s keeps its previous value: %s", result.Name, failure.Text)
	}
	return err
}

func removeSecret(ctx context.Context, e *commandInvocation) error {
	name, err := rollout.ParseSecretName(e.args[0])
	if err != nil {
		return &usageError{err.Error()}
	}
	result, err := rollout.RemoveSecretEndpoint.Call(ctx, e.client, admin.Params{"name": name})
	if err != nil {
		return err
	}
	return e.printResult(result, func(w io.Writer) { fmt.Fprintln(w, "removed secret", name) })
}

// maxSecretFileSize leaves room for the longest value in UTF-16, so that a longer one is refused instead of cut off.
const maxSecretFileSize = 4 * rollout.MaxSecretBytes

// readSecretValue reads a value from a file, or from standard input if path is "" or "-".
func (p *Program) readSecretValue(name, path string) (string, error) {
	f := os.Stdin
	if path != "" && path != "-" {
		var err error
		f, err = os.Open(path)
		if err != nil {
			return "", err
		}
		defer f.Close()
	}
	if term.IsTerminal(int(f.Fd())) {
		if !p.mayUseTerminal() {
			return "", errors.New("cannot prompt for the value; use --file")
		}
		return promptForSecret(name, int(f.Fd()), p.Stderr)
	}
	data, err := io.ReadAll(io.LimitReader(f, maxSecretFileSize))
	return decodeSecretValue(data), err
}

// decodeSecretValue returns the text of a file without one final line ending.
func decodeSecretValue(data []byte) string {
	return strings.TrimSuffix(strings.TrimSuffix(string(config.DecodeText(data)), "\n"), "\r")
}

// maxTerminalLineLen is the length at which Linux cuts off a line of terminal input.
const maxTerminalLineLen = 4095

// promptForSecret reads a line from a terminal without echo.
func promptForSecret(name string, fd int, prompt io.Writer) (string, error) {
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	interrupted, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	cancelRestore := context.AfterFunc(interrupted, func() {
		_ = term.Restore(fd, state) // the process ends anyway
		fmt.Fprintln(prompt)
		os.Exit(exitChangeRejected)
	})
	defer cancelRestore()
	fmt.Fprintf(prompt, "value of secret %s (not shown): ", name)
	line, err := term.ReadPassword(fd)
	fmt.Fprintln(prompt)
	if len(line) >= maxTerminalLineLen {
		return "", errors.New("the value is too long for a terminal; use --file")
	}
	return string(line), err
}
